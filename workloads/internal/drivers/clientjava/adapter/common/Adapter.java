package rmqbench;

import java.io.EOFException;
import java.lang.management.CompilationMXBean;
import java.lang.management.GarbageCollectorMXBean;
import java.lang.management.ManagementFactory;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Carries out the commands of the Go driver with one of Apache's clients. The adapter has no schedule and keeps no
 * statistics. The file frames.go of the driver defines the frames.
 *
 * <p>The thread that reads commands never waits for a client or for the driver. The driver can therefore always write.
 */
final class Adapter {
    /** What the adapter needs from a client library. */
    interface Library {
        /** Returns new objects of the classes whose setters the user's settings may name. */
        Object[] newConfigurables() throws Exception;

        Producer startProducer(ClientSpec spec) throws Exception;

        Consumer startConsumer(ClientSpec spec, Listener listener) throws Exception;
    }

    interface Producer extends AutoCloseable {
        /** Sends as an application's thread does, and returns when the client has given up or succeeded. */
        Outcome send(Send send);
    }

    interface Consumer extends AutoCloseable {
        /** Closes the client's connections, and keeps it from making any further request. */
        void crash() throws Exception;
    }

    interface Task {
        void run() throws Exception;
    }

    private static final long HEARTBEAT_MILLIS = 50;

    /** Runs the sends, one in each thread. The driver bounds the sends in flight. */
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    private final Link link;
    private final Library library;
    private final SendQueue sends = new SendQueue();
    private final Map<Integer, AutoCloseable> clients = new ConcurrentHashMap<>();
    private final Map<Integer, Listener> listeners = new ConcurrentHashMap<>();

    Adapter(Link link, Library library) {
        this.link = link;
        this.library = library;
    }

    /** Serves the driver until it closes its end of the link. */
    void serve() {
        inBackground(this::sendHeartbeats);
        inBackground(this::readCommands);
    }

    /** Runs a task in another thread. An exception ends the JVM, because the run would wait for the task's result. */
    static void inBackground(Task task) {
        THREADS.execute(() -> {
            try {
                task.run();
            } catch (EOFException driverHasEnded) {
                Runtime.getRuntime().halt(0);
            } catch (Throwable t) {
                t.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
    }

    private void readCommands() throws Exception {
        while (true) {
            Frame.Input command = link.read();
            if (command.type == Frame.SEND) {
                Send send = new Send(command, link);
                Producer producer = (Producer) clients.get(send.producer);
                sends.add(() -> send.run(producer));
            } else {
                dispatch(command);
            }

            // Waking another thread would delay a single send, so this thread sends, and another one goes on reading.
            if (command.type == Frame.SEND && !link.hasBufferedInput()) {
                inBackground(this::readCommands);
                sends.runSends();
                return;
            }
            sends.wakeThread();
        }
    }

    private void dispatch(Frame.Input command) {
        if (command.type == Frame.VERDICT) {
            Listener listener = listeners.get(command.getInt());
            if (listener != null) {
                listener.acceptVerdict(command);
            }
            return;
        }

        int call = command.getInt();
        if (command.type == Frame.READ_CLOCK) { // the driver sends this only while it has nothing else to write
            reply(call, null);
            return;
        }

        inBackground(() -> {
            try {
                execute(command);
                reply(call, null);
            } catch (Exception | LinkageError e) {
                reply(call, e);
            }
        });
    }

    private void execute(Frame.Input command) throws Exception {
        switch (command.type) {
            case Frame.CHECK_SETTINGS:
                Settings.check(command.getMap(), library.newConfigurables());
                break;
            case Frame.START_PRODUCER:
                ClientSpec producer = new ClientSpec(command);
                clients.put(producer.id, library.startProducer(producer));
                break;
            case Frame.START_CONSUMER:
                ClientSpec consumer = new ClientSpec(command);
                Listener listener = new Listener(consumer, link);
                listeners.put(consumer.id, listener);
                clients.put(consumer.id, library.startConsumer(consumer, listener));
                break;
            case Frame.CLOSE:
                closeClient(command.getInt());
                break;
            case Frame.CRASH:
                crashConsumer(command.getInt());
                break;
            default:
                throw new IllegalArgumentException("unknown command " + command.type);
        }
    }

    private void crashConsumer(int id) throws Exception {
        listeners.get(id).close();
        ((Consumer) clients.get(id)).crash();
    }

    private void closeClient(int id) throws Exception {
        Listener listener = listeners.get(id);
        if (listener != null) {
            listener.close();
        }

        try {
            clients.remove(id).close();
        } finally {
            listeners.remove(id);
        }
    }

    private void reply(int call, Throwable error) {
        Frame.Output reply = new Frame.Output(Frame.REPLY).putInt(call).putLong(System.nanoTime());
        reply.putBoolean(error != null);
        if (error != null) {
            putError(reply, error);
        }
        link.write(reply);
    }

    private static void putError(Frame.Output reply, Throwable error) {
        Throwable cause = error;
        while (cause.getCause() != null && !(cause instanceof LinkageError)) {
            cause = cause.getCause();
        }
        reply.putBoolean(cause instanceof LinkageError).putString(cause.toString());

        boolean isAboutSetting = error instanceof Settings.Invalid;
        reply.putBoolean(isAboutSetting);
        if (isAboutSetting) {
            Settings.Invalid invalid = (Settings.Invalid) error;
            reply.putString(invalid.name).putString(invalid.expected).putStrings(invalid.known);
        }
    }

    /** Shows the driver that the JVM runs, and how much it has paused for garbage collection and compiled so far. */
    private void sendHeartbeats() throws InterruptedException {
        CompilationMXBean compiler = ManagementFactory.getCompilationMXBean();
        while (true) {
            long pauses = 0;
            long pausedMillis = 0;
            for (GarbageCollectorMXBean collector : ManagementFactory.getGarbageCollectorMXBeans()) {
                if (!collector.getName().endsWith("Cycles")) { // the cycles of ZGC and Shenandoah run beside the clients
                    pauses += collector.getCollectionCount();
                    pausedMillis += collector.getCollectionTime();
                }
            }

            long compiledMillis = compiler == null ? 0 : compiler.getTotalCompilationTime();
            link.write(new Frame.Output(Frame.HEARTBEAT).putLong(pauses).putLong(pausedMillis).putLong(compiledMillis));
            Thread.sleep(HEARTBEAT_MILLIS);
        }
    }
}
