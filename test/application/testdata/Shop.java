import java.nio.charset.StandardCharsets;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * An ordinary application: request threads send 25 orders a second, and a push consumer receives them. It changes no
 * setting of the client, and runs until it is killed. The arguments are the name server and the topic.
 *
 * <p>Each line of its log has the Unix time in milliseconds, the event, the broker or "-", and details.
 */
public class Shop {
    private static final long ORDER_INTERVAL_MILLIS = 40;

    public static void main(String[] args) throws Exception {
        String nameServer = args[0];
        String topic = args[1];

        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("shop-fulfilment");
        consumer.setNamesrvAddr(nameServer);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (orders, context) -> {
            for (MessageExt order : orders) {
                log("received", order.getBrokerName(), order.getKeys());
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();

        DefaultMQProducer producer = new DefaultMQProducer("shop-checkout");
        producer.setNamesrvAddr(nameServer);
        producer.start();
        log("started", "-", topic);

        // Customers do not wait for each other, so each request gets a thread, as in a web server.
        ExecutorService requestThreads = Executors.newCachedThreadPool();
        AtomicLong orders = new AtomicLong();
        Runnable request = () -> placeOrder(producer, topic, "order-" + orders.incrementAndGet());
        Executors.newSingleThreadScheduledExecutor()
            .scheduleAtFixedRate(() -> requestThreads.execute(request), 0, ORDER_INTERVAL_MILLIS, TimeUnit.MILLISECONDS);
    }

    private static void placeOrder(DefaultMQProducer producer, String topic, String id) {
        byte[] body = ("{\"id\":\"" + id + "\",\"sku\":\"tea\",\"quantity\":1}").getBytes(StandardCharsets.UTF_8);
        String details = id + " called=" + System.currentTimeMillis();

        try {
            SendResult result = producer.send(new Message(topic, "placed", id, body));
            String event = result.getSendStatus() == SendStatus.SEND_OK ? "sent" : "failed";
            log(event, result.getMessageQueue().getBrokerName(), details + " " + result.getSendStatus());
        } catch (Exception e) {
            log("failed", "-", details + " " + e.toString().replace('\n', ' '));
        }
    }

    /** It is synchronized so that the lines are in the order of their times. */
    private static synchronized void log(String event, String broker, String details) {
        System.out.println(System.currentTimeMillis() + " " + event + " " + broker + " " + details);
    }
}
