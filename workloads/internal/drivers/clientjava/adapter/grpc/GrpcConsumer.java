package rmqbench;

import java.lang.reflect.Method;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.PushConsumer;
import org.apache.rocketmq.client.apis.consumer.PushConsumerBuilder;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumerBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.java.message.MessageViewImpl;

/** A PushConsumer or, for the kinds PULL and POP, a SimpleConsumer with an application's loops around it. */
final class GrpcConsumer implements AutoCloseable {
    private static final long FAILURE_PAUSE_MILLIS = 100;

    /** MessageView.getPriority, or null before 5.2. */
    private static final Method GET_PRIORITY = findPriorityGetter();

    private final ClientSpec spec;
    private final Listener listener;
    private final AutoCloseable consumer;

    GrpcConsumer(ClientSpec spec, Listener listener) throws Exception {
        this.spec = spec;
        this.listener = listener;

        FilterExpressionType type = spec.isSql ? FilterExpressionType.SQL92 : FilterExpressionType.TAG;
        FilterExpression filter = new FilterExpression(spec.expression, type);
        Map<String, FilterExpression> subscriptions = new HashMap<>();
        spec.topics.forEach(topic -> subscriptions.put(topic, filter));

        boolean isSimple = spec.kind == ClientSpec.Kind.PULL || spec.kind == ClientSpec.Kind.POP;
        consumer = isSimple ? startSimpleConsumer(subscriptions) : startPushConsumer(subscriptions);
    }

    private AutoCloseable startPushConsumer(Map<String, FilterExpression> subscriptions) throws Exception {
        PushConsumerBuilder builder = GrpcLibrary.PROVIDER.newPushConsumerBuilder()
            .setConsumerGroup(spec.group)
            .setSubscriptionExpressions(subscriptions)
            .setMessageListener(this::consume);
        PushConsumer push = builder.setClientConfiguration(GrpcLibrary.configure(builder, spec)).build();

        Method getReceives = push.getClass().getMethod("getReceptionTimes"); // a public method of a class that is not public
        getReceives.setAccessible(true);
        AtomicLong receives = (AtomicLong) getReceives.invoke(push);
        listener.announceReadyWhen(() -> receives.get() >= spec.topics.size(), Listener.FIRST_FETCH_MILLIS);
        return push;
    }

    private ConsumeResult consume(MessageView message) {
        return isConsumed(deliver(message, System.nanoTime())) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
    }

    private AutoCloseable startSimpleConsumer(Map<String, FilterExpression> subscriptions) throws Exception {
        SimpleConsumerBuilder builder = GrpcLibrary.PROVIDER.newSimpleConsumerBuilder()
            .setConsumerGroup(spec.group)
            .setSubscriptionExpressions(subscriptions);
        SimpleConsumer simple = builder.setClientConfiguration(GrpcLibrary.configure(builder, spec)).build();

        for (int i = 0; i < spec.threads; i++) {
            Adapter.inBackground(() -> receiveUntilClosing(simple));
        }
        listener.announceReadyWhen(() -> true, Listener.FIRST_FETCH_MILLIS);
        return simple;
    }

    /** A message that fails is not acknowledged, and so is delivered again when its invisible time is over. */
    private void receiveUntilClosing(SimpleConsumer simple) throws InterruptedException {
        while (!listener.isClosing()) {
            int request = GrpcLibrary.POP_MESSAGE;
            try {
                List<MessageView> messages = simple.receive(spec.batchSize, Duration.ofMillis(spec.invisibleMillis));
                request = GrpcLibrary.ACK_MESSAGE;
                handleBatch(simple, messages);
            } catch (ClientException | RuntimeException e) {
                listener.link.reportError(request, GrpcLibrary.describeFailure(e));
                Thread.sleep(FAILURE_PAUSE_MILLIS);
            }
        }
    }

    private void handleBatch(SimpleConsumer simple, List<MessageView> messages) throws ClientException {
        long received = System.nanoTime();
        List<CompletableFuture<Listener.Verdict>> verdicts = new ArrayList<>(messages.size());
        for (MessageView message : messages) {
            verdicts.add(deliver(message, received));
        }

        for (int i = 0; i < messages.size(); i++) {
            if (isConsumed(verdicts.get(i))) {
                simple.ack(messages.get(i));
            }
        }
    }

    /** The broker has already moved the group past the message, so a declined message can only count as failed. */
    private static boolean isConsumed(CompletableFuture<Listener.Verdict> verdict) {
        return verdict.join().kind == Listener.Verdict.Kind.CONSUMED;
    }

    private CompletableFuture<Listener.Verdict> deliver(MessageView view, long receivedNanos) {
        MessageViewImpl message = (MessageViewImpl) view;
        Map<String, String> properties = new HashMap<>(message.getProperties());
        message.getTag().ifPresent(tag -> properties.put(GrpcLibrary.TAGS, tag));
        message.getMessageGroup().ifPresent(group -> properties.put(GrpcLibrary.MESSAGE_GROUP, group));
        priorityOf(message).ifPresent(priority -> properties.put(GrpcLibrary.PRIORITY, priority.toString()));
        properties.put(GrpcLibrary.KEYS, String.join(" ", message.getKeys()));
        properties.put(GrpcLibrary.RECEIPT_HANDLE, message.getReceiptHandle());

        ByteBuffer body = message.getBody();
        Listener.Delivery delivery = new Listener.Delivery();
        delivery.topic = message.getTopic();
        delivery.offset = message.getOffset();
        delivery.reconsumeTimes = Math.max(0, message.getDeliveryAttempt() - 1);
        delivery.properties = properties;
        delivery.body = new byte[body.remaining()];
        body.get(delivery.body);
        return listener.deliver(delivery, receivedNanos);
    }

    private static Method findPriorityGetter() {
        try {
            return MessageView.class.getMethod("getPriority");
        } catch (NoSuchMethodException e) {
            return null;
        }
    }

    private static Optional<?> priorityOf(MessageView message) {
        try {
            return GET_PRIORITY == null ? Optional.empty() : (Optional<?>) GET_PRIORITY.invoke(message);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    @Override
    public void close() throws Exception {
        consumer.close();
    }
}
