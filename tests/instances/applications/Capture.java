import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.util.Properties;

/** Runs Debezium's embedded engine, and prints each change. It keeps its position in a folder. */
public class Capture {
    public static void main(String[] arguments) {
        var env = System.getenv();
        var settings = new Properties();
        settings.put("name", "capture");
        settings.put("topic.prefix", "shop");
        settings.put("connector.class", "io.debezium.connector.mysql.MySqlConnector");
        settings.put("database.hostname", env.get("DB_HOST"));
        settings.put("database.port", env.get("DB_PORT"));
        settings.put("database.user", env.get("DB_USERNAME"));
        settings.put("database.password", env.get("DB_PASSWORD"));
        settings.put("database.include.list", env.get("DB_DATABASE"));
        settings.put("database.server.id", "5400");
        // By default Debezium notices a closed connection only after a minute.
        settings.put("connect.keep.alive.interval.ms", "3000");
        settings.put("offset.storage.file.filename", arguments[0] + "/offsets");
        settings.put("schema.history.internal", "io.debezium.storage.file.history.FileSchemaHistory");
        settings.put("schema.history.internal.file.filename", arguments[0] + "/history");
        settings.put("converter.schemas.enable", "false");
        DebeziumEngine.create(Json.class).using(settings).notifying(change -> System.out.println(change.value())).build().run();
    }
}
