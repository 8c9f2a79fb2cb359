package rmqbench;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Gives each send a thread. Putting a thread to sleep and waking it is a large part of the cost of a send, so a
 * thread that has finished a send takes the next one if it can.
 *
 * <p>A send never waits for another send to end: while the queue is not empty, a thread is on its way to it.
 */
final class SendQueue {
    /** How often a thread lets others run before it sleeps. On a busy machine, the next send usually arrives meanwhile. */
    private static final int MAX_YIELDS = 3;

    private final Queue<Runnable> sends = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isThreadComing = new AtomicBoolean();

    /** Adds a send. The caller has to call runSends or wakeThread before it blocks. */
    void add(Runnable send) {
        sends.add(send);
    }

    /** Makes sure that another thread comes for the sends, if there are any. */
    void wakeThread() {
        if (!sends.isEmpty() && isThreadComing.compareAndSet(false, true)) {
            Adapter.inBackground(() -> {
                isThreadComing.set(false);
                runSends();
            });
        }
    }

    /** Runs sends in the calling thread until there are no more. */
    void runSends() {
        for (Runnable send = takeSend(); send != null; send = takeSend()) {
            wakeThread();
            send.run();
        }
    }

    private Runnable takeSend() {
        Runnable send = sends.poll();
        for (int yields = 0; send == null && yields < MAX_YIELDS; yields++) {
            Thread.yield();
            send = sends.poll();
        }
        return send;
    }
}
