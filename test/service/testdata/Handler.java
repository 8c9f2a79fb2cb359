import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The settings and the business logic of the trial service, which knows nothing of rmqbench.
 * The settings are system properties. Each call prints a line when it starts, and one when it ends:
 *
 * <pre>call started|ok|failed|dropped START_MILLIS NOW_MILLIS ATTEMPT KEY</pre>
 *
 * The first attempt is 1. A key that begins with "ping" succeeds at once, and one that begins with
 * "poison" always fails.
 */
final class Handler {
    static final String KIND = System.getProperty("kind", "concurrent");
    static final String TOPIC = System.getProperty("topic", "orders");
    static final String GROUP = System.getProperty("group", "svc");
    static final String TAGS = System.getProperty("tags", "*");
    static final String RESULT_TOPIC = System.getProperty("resultTopic");
    static final int THREADS = Integer.getInteger("threads", 10);

    private static final int MILLIS = Integer.getInteger("millis", 200);
    private static final int FAIL_PERCENT = Integer.getInteger("failPercent", 0);
    private static final int FAIL_ONCE_PERCENT = Integer.getInteger("failOncePercent", 0);

    /** One call in this many succeeds without sending its result. */
    private static final int DROP_EVERY = Integer.getInteger("dropEvery", 0);

    /** One call in this many never returns. */
    private static final int HANG_EVERY = Integer.getInteger("hangEvery", 0);

    /** A pool of database connections, of which each call needs one. */
    private static final Semaphore connections =
        new Semaphore(Integer.getInteger("connections", THREADS), true);

    private static final AtomicLong calls = new AtomicLong();
    private static final Set<String> failedOnce = ConcurrentHashMap.newKeySet();

    interface ResultSender {
        void send(byte[] body) throws Exception;
    }

    /** Handles one message, and reports whether it may be acknowledged. */
    static boolean handle(String key, int attempt, ResultSender results) {
        long start = System.currentTimeMillis();
        log("started", start, attempt, key);

        String outcome = "failed";
        try {
            outcome = process(String.valueOf(key), results);
        } catch (Exception e) {
            e.printStackTrace();
        }

        log(outcome, start, attempt, key);
        return !outcome.equals("failed");
    }

    private static String process(String key, ResultSender results) throws Exception {
        if (key.startsWith("ping")) {
            return "ok";
        }

        long number = calls.incrementAndGet();
        boolean hangs = HANG_EVERY > 0 && number % HANG_EVERY == 0;
        connections.acquire();
        try {
            Thread.sleep(hangs ? Long.MAX_VALUE : MILLIS);
        } finally {
            connections.release();
        }

        // The key decides, so that a message fails in every attempt and on every instance.
        int percentile = Math.floorMod(key.hashCode(), 100);
        if (key.startsWith("poison") || percentile < FAIL_PERCENT) {
            return "failed";
        }
        if (percentile < FAIL_ONCE_PERCENT && failedOnce.add(key)) {
            return "failed";
        }
        if (DROP_EVERY > 0 && number % DROP_EVERY == 0) {
            return "dropped";
        }

        if (RESULT_TOPIC != null) {
            String body = "{\"status\":\"confirmed\",\"order\":{\"id\":\"" + key + "\"}}";
            results.send(body.getBytes("UTF-8"));
        }
        return "ok";
    }

    private static void log(String outcome, long start, int attempt, String key) {
        long now = System.currentTimeMillis();
        System.out.println("call " + outcome + " " + start + " " + now + " " + attempt + " " + key);
    }
}
