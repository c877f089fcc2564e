import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.LocalDateTime;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.UUID;
import java.util.stream.Collectors;

/** Handlers in Java that fail. Prints what the example Billing reports for each. */
public class Fail {
    record Values(long id, String uuid, long snowflake, String email, String name, long cents, String file, String day) {
        static Values of(String line) {
            String[] v = line.split("\t");
            return new Values(Long.parseLong(v[0]), v[1], Long.parseLong(v[2]), v[3], v[4], Long.parseLong(v[5]), v[7], v[10]);
        }
    }

    interface Handler {
        void handle(Values v) throws Exception;
    }

    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    static int port(String name) {
        return Integer.parseInt(System.getenv(name + "_PORT"));
    }

    /** One of three replicas that are down. */
    static long refusingPort(Values v) {
        return port("REFUSING") + v.id() % 3;
    }

    static void sql(long port, String statement, Object... arguments) throws SQLException {
        try (var db = DriverManager.getConnection("jdbc:postgresql://127.0.0.1:" + port + "/shop", "shop", "shop")) {
            Billing.run(db, statement, arguments);
        }
    }

    static void notify(Values v, String scheme, long port, String fault) throws InterruptedException {
        var address = URI.create(scheme + "://127.0.0.1:" + port + "/v1/orders/" + v.uuid());
        try {
            var request = HttpRequest.newBuilder(address).header("X-Fault", fault).build();
            int status = HTTP.send(request, HttpResponse.BodyHandlers.discarding()).statusCode();
            if (status != 200) throw new IllegalStateException("GET " + address + " returned " + status);
        } catch (IOException failure) {
            throw new UncheckedIOException("cannot report order " + v.uuid(), failure);
        }
    }

    static String json(String text) {
        return text.chars()
            .mapToObj(c -> c < ' ' || c > '~' || c == '"' || c == '\\' ? "\\u%04x".formatted(c) : Character.toString(c))
            .collect(Collectors.joining("", "\"", "\""));
    }

    public static void main(String[] args) throws IOException {
        var causes = new LinkedHashMap<String, Handler>();
        int database = port("DATABASE");
        causes.put("jdbc/duplicate-email", v -> sql(database, "INSERT INTO customers VALUES (?, ?, ?)", v.snowflake(), v.email(), v.name()));
        causes.put("jdbc/name-too-long", v -> sql(database, "UPDATE customers SET name = ? WHERE id = ?", v.name() + v.uuid(), v.id()));
        causes.put("jdbc/database-down", v -> sql(refusingPort(v), "SELECT 1"));
        causes.put("http/service-down", v -> notify(v, "http", refusingPort(v), "200"));
        causes.put("http/self-signed-certificate", v -> notify(v, "https", port("TLS"), "200"));
        causes.put("http/gone", v -> notify(v, "http", port("HTTP"), "410"));
        causes.put("http/server-error", v -> notify(v, "http", port("HTTP"), "500"));
        causes.put("lang/class-invoice-missing", v -> Class.forName("com.shop.Invoice"));
        causes.put("lang/class-driver-missing", v -> Class.forName("com.mysql.cj.jdbc.Driver"));
        causes.put("lang/decimal-as-long", v -> Long.parseLong(BigDecimal.valueOf(v.cents(), 2).toString()));
        causes.put("lang/email-as-uuid", v -> UUID.fromString(v.email()));
        causes.put("time/date-without-time", v -> LocalDateTime.parse(v.day()));
        causes.put("files/upload-missing", v -> Files.readAllBytes(Path.of("uploads", v.uuid(), v.file()).toAbsolutePath()));

        List<String> rows = Files.readAllLines(Path.of("values.tsv"));
        int next = 0;
        for (var cause : causes.entrySet()) {
            for (int n = 0; n < 8; n++) {
                try {
                    cause.getValue().handle(Values.of(rows.get(next++ % rows.size())));
                } catch (Exception failure) {
                    String error = Billing.withCause(failure);
                    System.out.println("{\"cause\": " + json("java/" + cause.getKey()) + ", \"error\": " + json(error) + "}");
                    continue;
                }
                throw new IllegalStateException(cause.getKey() + " has not failed");
            }
        }
    }
}
