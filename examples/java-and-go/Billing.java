import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Semaphore;

/** A publisher and an exactly-once subscriber on plain JDBC. */
public class Billing {
    static final String HANDLERS = "{\"handlers\": [{\"types\": [\"Paid\"]}]}";

    /** The id stays the same through retries and replays. The problem says why the event cannot be read, or is null. */
    record Event(String lease, String transactionId, String id, String type, String key, String problem, String payload) {}

    /** The payment and its event commit together. Events of one account stay in order. */
    static void publish(Connection db, String account, long cents) throws SQLException {
        db.setAutoCommit(false);
        run(db, "INSERT INTO payments VALUES (?, ?)", account, cents);
        run(db, "SELECT status FROM queen.push('billing', jsonb_build_object('type', 'Paid', 'cents', ?), ?)", cents, account);
        db.commit();
    }

    /** Your handler. It must write through this connection, and must not commit. */
    static void book(Connection db, Event event) throws SQLException {
        if (event.problem() != null || !event.type().equals("Paid")) {
            throw new IllegalArgumentException("this version cannot read the event");
        }
        run(db, """
            INSERT INTO balances AS b VALUES (?, (?::jsonb -> 'cents')::bigint)
            ON CONFLICT (account) DO UPDATE SET cents = b.cents + excluded.cents""", event.key(), event.payload());
    }

    /** The handler's work, the mark of process_once and the acknowledgment commit together, or not at all. */
    static void handle(Connection db, Event event) throws SQLException {
        db.setAutoCommit(false);
        try {
            if (run(db, "SELECT queen.process_once('event', ?::uuid, 'ledger')::int", event.id()).get(0).equals("1")) {
                book(db, event);
            }
            if (run(db, "SELECT queen.ack_lease(?::uuid)", event.lease()).get(0).equals("0")) {
                throw new IllegalStateException("the lease has expired");
            }
            db.commit();
        } catch (SQLException | RuntimeException failure) {
            db.rollback();
            System.err.println("event " + event.id() + " has failed: " + firstLine(failure));
            String error = withCause(failure);
            run(db, "SELECT success FROM queen.nack(?::uuid, ?, ?)", event.lease(), event.transactionId(), error);
            db.commit();
        }
        db.setAutoCommit(true);
    }

    /** queen groups failures by this text, and a wrapper such as UncheckedIOException says little without its cause. */
    static String withCause(Throwable failure) {
        Throwable cause = failure;
        for (int depth = 0; depth < 32 && cause.getCause() != null; depth++) cause = cause.getCause();
        String error = firstLine(failure);
        return error.contains(firstLine(cause)) ? error : error + "\ncaused by: " + firstLine(cause);
    }

    /** Further lines of PostgreSQL's message can quote the row. */
    static String firstLine(Throwable failure) {
        return failure.toString().lines().findFirst().orElse("");
    }

    static void subscribe(Connection db) throws SQLException {
        // After SIGTERM, the process ends between two events.
        var running = new Semaphore(1, true);
        Runtime.getRuntime().addShutdownHook(new Thread(running::acquireUninterruptibly));
        System.err.println(run(db, "SELECT queen.declare_events('billing', 'ledger', ?::jsonb)", HANDLERS).get(0));
        while (true) {
            running.acquireUninterruptibly();
            try {
                // The pop commits by itself, so that queen also counts a delivery that crashes the process.
                List<String> row = run(db, """
                    SELECT lease_id, transaction_id, event -> 'ids' ->> 0, event ->> 'type', event ->> 'key',
                           event ->> 'problem', payload_text
                      FROM queen.pop_events('billing', 'ledger', ?, lease_seconds => 30)""", HANDLERS);
                if (row.isEmpty()) {
                    run(db, "CALL queen.wait('billing', 'ledger', 2000)");
                } else {
                    handle(db, new Event(row.get(0), row.get(1), row.get(2), row.get(3), row.get(4), row.get(5), row.get(6)));
                }
            } finally {
                running.release();
            }
        }
    }

    /** Returns the columns of the first row, if there is one. */
    static List<String> run(Connection db, String sql, Object... arguments) throws SQLException {
        try (var statement = db.prepareStatement(sql)) {
            for (int i = 0; i < arguments.length; i++) statement.setObject(i + 1, arguments[i]);
            var row = new ArrayList<String>();
            var rows = statement.execute() ? statement.getResultSet() : null;
            if (rows != null && rows.next()) {
                for (int i = 1; i <= rows.getMetaData().getColumnCount(); i++) row.add(rows.getString(i));
            }
            return row;
        }
    }

    public static void main(String[] args) throws SQLException {
        try (Connection db = DriverManager.getConnection(System.getenv("JDBC_URL"))) {
            db.setNetworkTimeout(Runnable::run, 60_000);
            if (args.length == 3 && args[0].equals("publish")) {
                publish(db, args[1], Long.parseLong(args[2]));
            } else if (args.length == 1 && args[0].equals("subscribe")) {
                subscribe(db);
            } else {
                throw new IllegalArgumentException("usage: Billing publish ACCOUNT CENTS | subscribe");
            }
        }
    }
}
