package rmqbench;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.PushConsumer;
import org.apache.rocketmq.client.apis.consumer.PushConsumerBuilder;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumerBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.java.impl.ClientImpl;
import org.apache.rocketmq.client.java.message.MessageViewImpl;

/** A PushConsumer or, for the kinds PULL and POP, a SimpleConsumer with an application's loops around it. */
final class GrpcConsumer implements Adapter.Consumer {
    private static final long FAILURE_PAUSE_MILLIS = 100;
    private static final long SHUTDOWN_POLL_NANOS = TimeUnit.MILLISECONDS.toNanos(20);

    /** MessageView.getPriority, or null before 5.2. */
    private static final Method GET_PRIORITY = findPriorityGetter();

    private final ClientSpec spec;
    private final Listener listener;
    private final AutoCloseable consumer;
    /** The threads that call the listener of a PushConsumer. They may do so before the builder has returned. */
    private final CompletableFuture<ExecutorService> listenerThreads = new CompletableFuture<>();
    private volatile boolean hasCrashed;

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

        listenerThreads.complete((ExecutorService) callGetter(push, "getConsumptionExecutor"));
        AtomicLong receives = (AtomicLong) callGetter(push, "getReceptionTimes");
        listener.announceReadyWhen(() -> receives.get() >= spec.topics.size(), Listener.FIRST_FETCH_MILLIS);
        return push;
    }

    /** Calls a public method of a class that is not public. */
    private static Object callGetter(PushConsumer push, String name) throws ReflectiveOperationException {
        Method getter = push.getClass().getMethod(name);
        getter.setAccessible(true);
        return getter.invoke(push);
    }

    /** A listener has no result that leaves a message alone. The closest is a failure, which hands it back to the broker. */
    private ConsumeResult consume(MessageView message) {
        long received = System.nanoTime();
        Listener.Verdict verdict = listener.deliver(Collections.singletonList(message), GrpcConsumer::describe, received).join();

        if (verdict.kind == Listener.Verdict.Kind.DECLINED && spec.kind == ClientSpec.Kind.ORDERLY) {
            awaitEndOfRetries();
        }
        return verdict.kind == Listener.Verdict.Kind.CONSUMED ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
    }

    /**
     * Waits until a closing client calls its listener no more. Before that, it would retry a FIFO message in place, and make a
     * dead letter of it. Blocking for good is no option, because the client would stay online, and the proxy would keep the
     * message invisible for it.
     */
    private void awaitEndOfRetries() {
        while (!listenerThreads.join().isShutdown()) {
            LockSupport.parkNanos(SHUTDOWN_POLL_NANOS);
        }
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

    /** A message that fails or is declined is not acknowledged, and is delivered again when its invisible time is over. */
    private void receiveUntilClosing(SimpleConsumer simple) throws InterruptedException {
        while (!listener.isClosing()) {
            int request = GrpcLibrary.POP_MESSAGE;
            try {
                List<MessageView> messages = simple.receive(spec.receiveSize, Duration.ofMillis(spec.invisibleMillis));
                request = GrpcLibrary.ACK_MESSAGE;
                handleMessages(simple, messages);
            } catch (ClientException | RuntimeException e) {
                if (hasCrashed) {
                    return;
                }
                listener.link.reportError(request, GrpcLibrary.describeFailure(e));
                Thread.sleep(FAILURE_PAUSE_MILLIS);
            }
        }
    }

    private void handleMessages(SimpleConsumer simple, List<MessageView> messages) throws ClientException {
        long received = System.nanoTime();
        List<List<MessageView>> batches = listener.cutIntoBatches(messages);
        List<CompletableFuture<Listener.Verdict>> verdicts = new ArrayList<>(batches.size());
        for (List<MessageView> batch : batches) {
            verdicts.add(listener.deliver(batch, GrpcConsumer::describe, received));
        }

        for (int i = 0; i < batches.size(); i++) {
            if (verdicts.get(i).join().kind != Listener.Verdict.Kind.CONSUMED) {
                continue;
            }
            for (MessageView message : batches.get(i)) {
                simple.ack(message);
            }
        }
    }

    private static Listener.Delivery describe(MessageView view) {
        MessageViewImpl message = (MessageViewImpl) view;
        Map<String, String> properties = new HashMap<>(message.getProperties());
        message.getTag().ifPresent(tag -> properties.put(GrpcLibrary.TAGS, tag));
        message.getMessageGroup().ifPresent(group -> properties.put(GrpcLibrary.MESSAGE_GROUP, group));
        priorityOf(message).ifPresent(priority -> properties.put(GrpcLibrary.PRIORITY, priority.toString()));
        properties.put(GrpcLibrary.KEYS, String.join(" ", message.getKeys()));
        properties.put(GrpcLibrary.MESSAGE_ID, message.getMessageId().toString());
        properties.put(GrpcLibrary.RECEIPT_HANDLE, message.getReceiptHandle());

        ByteBuffer body = message.getBody();
        Listener.Delivery delivery = new Listener.Delivery();
        delivery.topic = message.getTopic();
        delivery.offset = message.getOffset();
        delivery.reconsumeTimes = Math.max(0, message.getDeliveryAttempt() - 1);
        delivery.properties = properties;
        delivery.body = new byte[body.remaining()];
        body.get(delivery.body);
        return delivery;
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

    /** The client keeps a closed channel in its table, so every later request fails. It has no public way to its channels. */
    @Override
    public void crash() throws ReflectiveOperationException {
        hasCrashed = true;

        Object manager = readField(ClientImpl.class, consumer, "clientManager");
        Map<?, ?> rpcClients = (Map<?, ?>) readField(manager.getClass(), manager, "rpcClientTable");
        for (Object rpcClient : rpcClients.values()) {
            Field channel = rpcClient.getClass().getDeclaredField("channel");
            channel.setAccessible(true);
            channel.getType().getMethod("shutdownNow").invoke(channel.get(rpcClient));
        }
    }

    private static Object readField(Class<?> type, Object object, String name) throws ReflectiveOperationException {
        Field field = type.getDeclaredField(name);
        field.setAccessible(true);
        return field.get(object);
    }

    @Override
    public void close() throws Exception {
        if (!hasCrashed) {
            consumer.close();
            return;
        }

        // The client would wait for requests that cannot succeed.
        Adapter.inBackground(() -> {
            try {
                consumer.close();
            } catch (IllegalStateException e) {
                // Only its threads are left.
            }
        });
    }
}
