package example;

import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQPushConsumerLifecycleListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.apache.rocketmq.spring.support.RocketMQHeaders;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/**
 * Works on each order for a fixed time, and sends a confirmation to the topic "confirmations".
 * If the listener throws, the message is retried, and finally becomes a dead letter. The same
 * happens to a body that is not an {@link Order}, which never reaches the listener.
 */
@Component
@RocketMQMessageListener(topic = "orders", consumerGroup = "order-service")
public class OrderListener
        implements RocketMQListener<Order>, RocketMQPushConsumerLifecycleListener {
    public record Confirmation(String status, Order order) {}

    private static final Logger log = LoggerFactory.getLogger(OrderListener.class);

    private final RocketMQTemplate rocketMQ;
    private final OrderProperties properties;

    private final AtomicLong received = new AtomicLong();
    private final AtomicLong confirmed = new AtomicLong();
    private final AtomicLong dropped = new AtomicLong();
    private String loggedCounts = "";

    public OrderListener(RocketMQTemplate rocketMQ, OrderProperties properties) {
        this.rocketMQ = rocketMQ;
        this.properties = properties;
    }

    /** The annotation has these settings too, but only as constants. */
    @Override
    public void prepareStart(DefaultMQPushConsumer consumer) {
        consumer.setConsumeThreadMin(properties.threads());
        consumer.setConsumeThreadMax(properties.threads());
        consumer.setMaxReconsumeTimes(properties.maxRetries());
    }

    @Override
    public void onMessage(Order order) {
        long number = received.incrementAndGet();
        process(order);

        if (properties.dropEvery() > 0 && number % properties.dropEvery() == 0) {
            dropped.incrementAndGet();
            return;
        }

        Map<String, Object> headers = Map.of(RocketMQHeaders.KEYS, order.id());
        rocketMQ.convertAndSend("confirmations", new Confirmation("confirmed", order), headers);
        confirmed.incrementAndGet();
    }

    /** Stands for the real work, such as a database transaction. */
    private void process(Order order) {
        try {
            Thread.sleep(properties.delay().toMillis());
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("interrupted while processing " + order.id(), e);
        }

        if (Math.floorMod(order.id().hashCode(), 100) < properties.failPercent()) {
            throw new IllegalStateException("cannot process " + order.id());
        }
    }

    @Scheduled(fixedDelay = 1000)
    void logChangedCounts() {
        String counts = "received " + received + ", confirmed " + confirmed + ", dropped " + dropped;
        if (!counts.equals(loggedCounts)) {
            log.info(counts);
            loggedCounts = counts;
        }
    }
}
