package rmqbench;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/** Passes the messages of one consumer to the driver, whose handler decides what becomes of each. */
final class Listener {
    /** A message as a consumer got it. */
    static final class Delivery {
        String topic;
        String broker;
        int queue;
        long offset;
        /** The store time in milliseconds, or 0 if the client does not pass it on. */
        long storedMillis;
        int reconsumeTimes;
        int flag;
        Map<String, String> properties;
        byte[] body;
    }

    /** The result of the driver's handler. */
    static final class Verdict {
        enum Kind {
            CONSUMED,
            FAILED,
            /** The consumer must not acknowledge the message, nor send it back. */
            DECLINED
        }

        final Kind kind;
        /** The body of the reply to a request, or null. */
        final byte[] reply;

        Verdict(Kind kind, byte[] reply) {
            this.kind = kind;
            this.reply = reply;
        }
    }

    /** How long the first fetch of a consumer takes to reach the broker. A new group may begin where the queues end then. */
    static final long FIRST_FETCH_MILLIS = 500;

    private static final long READY_POLL_MILLIS = 20;

    /** The number of a delivery for which the adapter expects no verdict. */
    private static final int UNAWAITED = -1;
    private static final CompletableFuture<Verdict> CONSUMED =
        CompletableFuture.completedFuture(new Verdict(Verdict.Kind.CONSUMED, null));

    final Link link;
    private final ClientSpec spec;
    private final AtomicInteger deliveries = new AtomicInteger();
    private final Map<Integer, CompletableFuture<Verdict>> awaited = new ConcurrentHashMap<>();
    private volatile boolean isClosing;

    Listener(ClientSpec spec, Link link) {
        this.spec = spec;
        this.link = link;
    }

    /** Reports a delivery. receivedNanos is when the client handed the message to the application. */
    CompletableFuture<Verdict> deliver(Delivery delivery, long receivedNanos) {
        // If the verdict is known in advance, waiting for it would only make the client look slower than it is.
        int number = UNAWAITED;
        CompletableFuture<Verdict> verdict = CONSUMED;
        if (!spec.isHandledAtOnce || isClosing) {
            number = deliveries.getAndIncrement() & Integer.MAX_VALUE;
            verdict = new CompletableFuture<>();
            awaited.put(number, verdict);
        }

        Frame.Output frame = new Frame.Output(Frame.DELIVERY, 512 + (delivery.body == null ? 0 : delivery.body.length));
        frame.putInt(spec.id).putInt(number).putLong(receivedNanos);
        frame.putString(delivery.topic).putString(delivery.broker).putInt(delivery.queue).putLong(delivery.offset);
        frame.putLong(delivery.storedMillis).putInt(delivery.reconsumeTimes).putInt(delivery.flag);
        link.write(frame.putMap(delivery.properties).putBytes(delivery.body));
        return verdict;
    }

    void acceptVerdict(Frame.Input frame) {
        int number = frame.getInt();
        Verdict.Kind kind = Verdict.Kind.values()[frame.getInt()];
        byte[] reply = frame.getBoolean() ? frame.getBytes() : null;
        awaited.remove(number).complete(new Verdict(kind, reply));
    }

    interface Condition {
        boolean holds() throws Exception;
    }

    /** Tells the driver that the consumer is ready, some time after a condition holds. Clients have no such event. */
    void announceReadyWhen(Condition isReady, long settleMillis) {
        Adapter.inBackground(() -> {
            while (!isClosing && !isReady.holds()) {
                Thread.sleep(READY_POLL_MILLIS);
            }
            Thread.sleep(settleMillis);
            link.write(new Frame.Output(Frame.READY).putInt(spec.id));
        });
    }

    boolean isClosing() {
        return isClosing;
    }

    /** From now on every delivery waits for its verdict, because the driver may no longer record it. */
    void close() {
        isClosing = true;
    }

    /** Never returns, not even after an interrupt. Only that keeps a client from committing an offset beyond a message. */
    static void blockForever() {
        new CompletableFuture<Void>().join();
    }
}
