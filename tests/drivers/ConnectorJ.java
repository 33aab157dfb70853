import com.zaxxer.hikari.HikariDataSource;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;

/** Runs transfers with HikariCP and the Connector/J that the argument names: mysql or mariadb. See README.md. */
public class ConnectorJ {
    static final Map<String, String> ENV = System.getenv();
    static final String CLIENT = ENV.get("CLIENT_NAME");
    static final int WORKERS = Integer.parseInt(ENV.get("CONNECTIONS"));
    static final HikariDataSource POOL = new HikariDataSource();
    static final Report REPORT = new Report();
    static volatile boolean stopping;

    public static void main(String[] arguments) throws Exception {
        configurePool(arguments[0]);
        var threads = Executors.newFixedThreadPool(WORKERS);
        var workers = new ArrayList<Future<Void>>();
        for (int worker = 0; worker < WORKERS; worker++) workers.add(threads.submit(work(worker)));
        threads.shutdown();
        System.in.transferTo(OutputStream.nullOutputStream());
        stopping = true;
        for (var worker : workers) worker.get();
        POOL.close();
        System.out.println(REPORT.json());
    }

    static void configurePool(String driver) throws Exception {
        POOL.setJdbcUrl("jdbc:%s://%s:%s/%s".formatted(driver, ENV.get("DB_HOST"), ENV.get("DB_PORT"), ENV.get("DB_NAME")));
        POOL.setUsername(ENV.get("DB_USER"));
        POOL.setPassword(ENV.get("DB_PASSWORD"));
        POOL.setMaximumPoolSize(WORKERS);
        if ("1".equals(ENV.get("PREPARED"))) {
            POOL.addDataSourceProperty("useServerPrepStmts", "true");
            POOL.addDataSourceProperty("cachePrepStmts", "true");
        }
        var ca = ENV.getOrDefault("DB_CA", "");
        if (ca.isEmpty()) {
            POOL.addDataSourceProperty("sslMode", driver.equals("mariadb") ? "disable" : "DISABLED");
            POOL.addDataSourceProperty("allowPublicKeyRetrieval", "true");
        } else if (driver.equals("mariadb")) {
            POOL.addDataSourceProperty("sslMode", "verify-ca");
            POOL.addDataSourceProperty("serverSslCert", ca);
        } else {
            POOL.addDataSourceProperty("sslMode", "VERIFY_CA");
            POOL.addDataSourceProperty("trustCertificateKeyStoreUrl", trustStore(Path.of(ca), "changeit").toUri().toString());
            POOL.addDataSourceProperty("trustCertificateKeyStorePassword", "changeit");
        }
    }

    /** Copies the certificates into a temporary key store, because Connector/J cannot read a PEM file. */
    static Path trustStore(Path pem, String password) throws Exception {
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        var file = Files.createTempFile("ca", ".jks");
        file.toFile().deleteOnExit();
        try (var input = Files.newInputStream(pem); var output = Files.newOutputStream(file)) {
            for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(input)) {
                store.setCertificateEntry("ca" + store.size(), certificate);
            }
            store.store(output, password.toCharArray());
        }
        return file;
    }

    static Callable<Void> work(int worker) {
        long pause = Long.parseLong(ENV.get("PAUSE_MS"));
        return () -> {
            for (int number = 1; !stopping; number++) {
                long start = System.nanoTime();
                try {
                    transfer(worker, number);
                } catch (SQLException | RuntimeException error) {
                    REPORT.error(error.toString());
                }
                REPORT.iteration(start);
                Thread.sleep(pause);
            }
            return null;
        };
    }

    static void transfer(int worker, int number) throws SQLException {
        var random = ThreadLocalRandom.current();
        int source = random.nextInt(1, 1001);
        int target = (source + random.nextInt(999)) % 1000 + 1;
        int amount = random.nextInt(1, 101);
        List<Object> values = List.of(CLIENT, worker, number, source, target, amount);
        long id;
        // HikariCP rolls back an open transaction and restores autocommit when the connection returns to the pool.
        try (var connection = POOL.getConnection()) {
            connection.setAutoCommit(false);
            for (int account : List.of(Math.min(source, target), Math.max(source, target))) {
                try (var update = connection.prepareStatement("UPDATE accounts SET balance = balance + ? WHERE id = ?")) {
                    update.setInt(1, account == source ? -amount : amount);
                    update.setInt(2, account);
                    update.executeUpdate();
                }
            }
            id = insert(connection, values);
            connection.commit();
            REPORT.commit(worker);
            var catalog = connection.getCatalog();
            if (!ENV.get("DB_NAME").equals(catalog)) throw new IllegalStateException("the database is " + catalog);
        }
        var found = select(id);
        if (!found.equals(values)) throw new IllegalStateException("transfer %d is %s, expected %s".formatted(id, found, values));
    }

    static long insert(Connection connection, List<Object> values) throws SQLException {
        var sql = "INSERT INTO transfers (client, worker, number, source, target, amount) VALUES (?, ?, ?, ?, ?, ?)";
        try (var insert = connection.prepareStatement(sql, Statement.RETURN_GENERATED_KEYS)) {
            for (int index = 0; index < values.size(); index++) insert.setObject(index + 1, values.get(index));
            insert.executeUpdate();
            try (var keys = insert.getGeneratedKeys()) {
                keys.next();
                return keys.getLong(1);
            }
        }
    }

    static List<Object> select(long id) throws SQLException {
        var sql = "SELECT client, worker, number, source, target, amount FROM transfers WHERE id = ?";
        try (var connection = POOL.getConnection(); var select = connection.prepareStatement(sql)) {
            select.setLong(1, id);
            try (var row = select.executeQuery()) {
                if (!row.next()) return List.of();
                return List.of(row.getString(1), row.getInt(2), row.getInt(3), row.getInt(4), row.getInt(5), row.getInt(6));
            }
        }
    }

    /** The results of all workers. */
    static class Report {
        final Set<Integer> readyWorkers = new HashSet<>();
        final List<String> errors = new ArrayList<>();
        long committed, errorCount, longestMs;
        Long readyAt;

        synchronized void commit(int worker) {
            committed++;
            if (readyWorkers.add(worker) && readyWorkers.size() == WORKERS) {
                readyAt = System.nanoTime();
                System.out.println("ready");
            }
        }

        synchronized void error(String message) {
            if (++errorCount > 20) return;
            errors.add(message);
            System.err.println(message);
        }

        synchronized void iteration(long start) {
            if (readyAt != null) longestMs = Math.max(longestMs, (System.nanoTime() - Math.max(start, readyAt)) / 1_000_000);
        }

        synchronized String json() {
            var messages = errors.stream()
                .map(message -> '"' + message.replaceAll("[\"\\\\]", "\\\\$0").replaceAll("\\p{Cntrl}+", " ") + '"')
                .collect(Collectors.joining(", "));
            return "{\"committed\": %s, \"errors\": [%s], \"errorCount\": %s, \"longestMs\": %s}"
                .formatted(committed, messages, errorCount, longestMs);
        }
    }
}
