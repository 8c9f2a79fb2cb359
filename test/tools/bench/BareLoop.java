import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;

/**
 * The least that a program can do to load a broker with Apache's client, with which the benchmarks compare the driver
 * client-java. It uses the client's default settings, and checks no message.
 *
 * <p>Each line of the standard input starts one round of measurements, whose results are one line of JSON. The program ends
 * with its input, or with the first error.
 */
public class BareLoop {
    private static final byte[] BODY = new byte[1024];
    private static final LongAdder RECEIVED = new LongAdder();
    private static final DefaultMQProducer PRODUCER = new DefaultMQProducer("bare-loop-producer");

    private static final int THREADS = Integer.getInteger("threads");
    private static final long INTERVAL_NANOS = TimeUnit.SECONDS.toNanos(1) / Integer.getInteger("rate");
    private static final long LEAD_MILLIS = Long.getLong("leadMillis");
    private static final long LENGTH_MILLIS = Long.getLong("lengthMillis");

    /** The arguments are the name server, a topic that nobody consumes, and a topic to consume. */
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            System.exit(1);
        });

        new Random(1).nextBytes(BODY);
        PRODUCER.setNamesrvAddr(args[0]);
        PRODUCER.start();
        startConsumer(args[0], args[2]);

        for (Scanner input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            System.out.println(measureRound(args[1], args[2]));
        }
        System.exit(0);
    }

    private static void startConsumer(String nameServer, String topic) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("bare-loop-consumer");
        consumer.setNamesrvAddr(nameServer);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            RECEIVED.add(messages.size());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }

    private static String measureRound(String aloneTopic, String consumedTopic) throws InterruptedException {
        sendPaced(aloneTopic, LEAD_MILLIS);
        Medians paced = sendPaced(aloneTopic, LENGTH_MILLIS);

        LongAdder sent = new LongAdder();
        double sendRate = saturate(aloneTopic, sent, sent);

        sent.reset();
        RECEIVED.reset();
        double consumeRate = saturate(consumedTopic, sent, RECEIVED);
        awaitReceived(sent.sum());

        return "{\"send\":" + sendRate + ",\"consume\":" + consumeRate
            + ",\"p50\":" + paced.latencyNanos / 1e3 + ",\"serviceTime\":" + paced.serviceNanos / 1e3 + "}";
    }

    private static final class Medians {
        long latencyNanos; // from the intended time
        long serviceNanos; // from the call
    }

    /** Sends on a schedule. One thread both waits and sends, so no time goes into a handover. */
    private static Medians sendPaced(String topic, long millis) {
        int count = (int) (TimeUnit.MILLISECONDS.toNanos(millis) / INTERVAL_NANOS);
        long[] latencies = new long[count];
        long[] serviceTimes = new long[count];

        long intended = System.nanoTime();
        for (int i = 0; i < count; i++) {
            intended += INTERVAL_NANOS;
            long called;
            while ((called = System.nanoTime()) < intended) {
                LockSupport.parkNanos(intended - called);
            }

            send(topic);
            long acknowledged = System.nanoTime();
            latencies[i] = acknowledged - intended;
            serviceTimes[i] = acknowledged - called;
        }

        Medians medians = new Medians();
        medians.latencyNanos = median(latencies);
        medians.serviceNanos = median(serviceTimes);
        return medians;
    }

    private static long median(long[] values) {
        Arrays.sort(values);
        return values[values.length / 2];
    }

    /** Sends from all threads without a pause, counting in sent, and returns by how much measured grows in a second. */
    private static double saturate(String topic, LongAdder sent, LongAdder measured) throws InterruptedException {
        AtomicBoolean isOver = new AtomicBoolean();
        List<Thread> senders = new ArrayList<>();
        for (int i = 0; i < THREADS; i++) {
            senders.add(new Thread(() -> {
                while (!isOver.get()) {
                    send(topic);
                    sent.increment();
                }
            }));
        }
        senders.forEach(Thread::start);

        Thread.sleep(LEAD_MILLIS);
        long before = measured.sum();
        long began = System.nanoTime();
        Thread.sleep(LENGTH_MILLIS);
        double rate = (measured.sum() - before) * 1e9 / (System.nanoTime() - began);

        isOver.set(true);
        for (Thread sender : senders) {
            sender.join();
        }
        return rate;
    }

    /** Waits until the consumer has caught up, so that it takes no CPU time from the next measurement. */
    private static void awaitReceived(long count) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
        while (RECEIVED.sum() < count) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("received " + RECEIVED.sum() + " of " + count + " messages within a minute");
            }
            Thread.sleep(10);
        }
    }

    private static void send(String topic) {
        SendResult result;
        try {
            result = PRODUCER.send(new Message(topic, BODY));
        } catch (Exception e) {
            throw new IllegalStateException("a send has failed", e);
        }

        if (result.getSendStatus() != SendStatus.SEND_OK) {
            throw new IllegalStateException("a send has the status " + result.getSendStatus());
        }
    }
}
