import org.flywaydb.core.Flyway;

/** Runs Flyway on the migrations in a folder, and prints their number. */
public class Migrate {
    public static void main(String[] arguments) {
        var env = System.getenv();
        var url = "jdbc:mysql://%s:%s/%s".formatted(env.get("DB_HOST"), env.get("DB_PORT"), env.get("DB_DATABASE"));
        var flyway = Flyway.configure().dataSource(url, env.get("DB_USERNAME"), env.get("DB_PASSWORD"));
        System.out.println(flyway.locations("filesystem:" + arguments[0]).load().migrate().migrationsExecuted + " migrations");
    }
}
