package rmqbench;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** One call of a client's send method, which may make several attempts. */
final class Send {
    enum Kind { SINGLE, BATCH, ONE_WAY, REQUEST, COMMIT, ROLL_BACK, LEAVE_UNDECIDED }

    /** A message, whose properties include those of RocketMQ, such as TAGS and KEYS. */
    static final class Item {
        final Map<String, String> properties;
        final byte[] body;

        Item(Frame.Input frame) {
            properties = frame.getMap();
            body = frame.getBytes();
        }
    }

    /** The property in which a half message says how the broker's check is to be answered. */
    static final String CHECK_PROPERTY = "rmqbench-check";

    final int producer;
    final Kind kind;
    /** The index of the topic in ClientSpec.topics. */
    final int topic;
    /** The index among the writable queues, or -1 if the client chooses. */
    final int queue;
    final List<Item> items = new ArrayList<>();

    private final int slot;
    private final Link link;
    private long startedNanos;
    private boolean hasAttempt;
    private Outcome lastAttempt;

    Send(Frame.Input frame, Link link) {
        this.link = link;
        producer = frame.getInt();
        slot = frame.getInt();
        kind = Kind.values()[frame.getInt()];
        topic = frame.getInt();
        queue = frame.getInt();
        for (int n = frame.getInt(); n > 0; n--) {
            items.add(new Item(frame));
        }
    }

    void run(Adapter.Producer client) {
        startedNanos = System.nanoTime();
        report(client.send(this), true);
    }

    boolean isTransaction() {
        return kind == Kind.COMMIT || kind == Kind.ROLL_BACK || kind == Kind.LEAVE_UNDECIDED;
    }

    /** Is called before each attempt. It reports the attempt that the client is repeating. */
    synchronized void beginAttempt() {
        if (hasAttempt) {
            report(lastAttempt != null ? lastAttempt : Outcome.UNSEEN, false);
        }
        hasAttempt = true;
        lastAttempt = null;
    }

    synchronized boolean hasAttempt() {
        return hasAttempt;
    }

    synchronized void endAttempt(Outcome outcome) {
        lastAttempt = outcome;
    }

    /** Returns the outcome of the last attempt, or null if the client has not shown any. */
    synchronized Outcome lastAttempt() {
        return lastAttempt;
    }

    private void report(Outcome outcome, boolean isFinal) {
        long completedNanos = System.nanoTime();
        Frame.Output result = new Frame.Output(Frame.RESULT).putInt(producer).putInt(slot).putBoolean(isFinal);
        link.write(outcome.putInto(result.putLong(startedNanos).putLong(completedNanos)));
    }
}
