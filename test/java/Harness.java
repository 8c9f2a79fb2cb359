import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/**
 * Base class of the test clients. Every client is created through it, because RocketMQ's
 * default timeouts of three seconds expire on a machine that runs many tests at once.
 */
class Harness {
    static final int TIMEOUT_MILLIS = 120_000;
    static String ns;

    /** Takes the name server from args[0], and makes an uncaught exception in this thread end the JVM. */
    static void init(String[] args) {
        ns = args[0];
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            System.exit(1); // the clients' threads would keep the JVM alive
        });
    }

    /** Prints "ok", which the Go test expects as the last line, and exits. */
    static void finish() {
        System.out.println("ok");
        System.exit(0);
    }

    static <C extends ClientConfig> C configure(C client, String instance) {
        client.setNamesrvAddr(ns);
        client.setInstanceName(instance);
        client.setMqClientApiTimeout(TIMEOUT_MILLIS);
        // The client may skip the heartbeat with its latest subscription when two are due
        // at once. Until the next heartbeat every broker, Java's too, rejects its pulls.
        client.setHeartbeatBrokerInterval(1000);
        return client;
    }

    static <P extends DefaultMQProducer> P start(P producer) throws Exception {
        configure(producer, producer.getProducerGroup()).setSendMsgTimeout(TIMEOUT_MILLIS);
        producer.start();
        producer.getDefaultMQProducerImpl().getMqClientFactory().getMQAdminImpl().setTimeoutMillis(TIMEOUT_MILLIS);
        return producer;
    }

    /** Returns a push consumer that is not started yet and begins at the first offset. */
    static DefaultMQPushConsumer pushConsumer(String group) {
        DefaultMQPushConsumer c = configure(new DefaultMQPushConsumer(group), group);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        return c;
    }

    static String body(Message m) {
        return new String(m.getBody(), StandardCharsets.UTF_8);
    }

    static void await(String what, Callable<Boolean> ready) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(TIMEOUT_MILLIS);
        while (!ready.call()) {
            check(System.nanoTime() < deadline, "timed out waiting for", what);
            Thread.sleep(20);
        }
    }

    /** Ends the JVM unless the condition holds. It does not throw, because the client swallows what a listener throws. */
    static void check(boolean holds, Object... what) {
        if (!holds) {
            new AssertionError(Arrays.toString(what)).printStackTrace();
            System.exit(1);
        }
    }
}
