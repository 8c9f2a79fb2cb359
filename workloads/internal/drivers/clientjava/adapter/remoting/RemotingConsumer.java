package rmqbench;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.AllocateMessageQueueStrategy;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.impl.consumer.RebalanceImpl;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** A DefaultMQPushConsumer or, for the kind PULL, a DefaultLitePullConsumer with an application's loop around it. */
final class RemotingConsumer implements Adapter.Consumer {
    private static final long POLL_MILLIS = 100;

    /** How long closing waits for the batch that the loop of a pull consumer is handling. */
    private static final long LOOP_END_MILLIS = 1000;

    private final ClientSpec spec;
    private final Listener listener;
    private final Allocation allocation = new Allocation();
    private final AutoCloseable consumer;
    private final RequestHook requests;
    private DefaultMQProducer replier;

    RemotingConsumer(ClientSpec spec, Listener listener, RequestHook requests) throws Exception {
        this.spec = spec;
        this.listener = listener;
        this.requests = requests;

        if (spec.replies) {
            replier = new DefaultMQProducer(spec.group, requests);
            RemotingLibrary.configureConnection(replier, spec);
            replier.setInstanceName(spec.instance + "-replies");
            spec.settings.ofUserOnly().applyTo(replier);
            replier.start();
        }
        consumer = spec.kind == ClientSpec.Kind.PULL ? startPullConsumer() : startPushConsumer();
    }

    private AutoCloseable startPushConsumer() throws Exception {
        DefaultMQPushConsumer push = new DefaultMQPushConsumer(spec.group, requests, allocation);
        configure(push);
        for (String topic : spec.topics) {
            push.subscribe(topic, newSelector());
        }

        if (spec.kind == ClientSpec.Kind.ORDERLY) {
            push.registerMessageListener((MessageListenerOrderly) (messages, context) ->
                handleBatch(messages) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            push.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                handleBatch(messages) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        push.start();

        @SuppressWarnings("deprecation") // there is no other way to see the queues
        RebalanceImpl rebalance = push.getDefaultMQPushConsumerImpl().getRebalanceImpl();
        if (spec.kind == ClientSpec.Kind.POP) {
            // 4.9 lacks this method, and POP.
            Map<?, ?> popped = (Map<?, ?>) RebalanceImpl.class.getMethod("getPopProcessQueueTable").invoke(rebalance);
            listener.announceReadyWhen(() -> !popped.isEmpty(), Listener.FIRST_FETCH_MILLIS);
        } else {
            listener.announceReadyWhen(() -> allocation.isOwned(rebalance.getProcessQueueTable().keySet()), 0);
        }
        return () -> requests.leaveGroup(push::shutdown);
    }

    private AutoCloseable startPullConsumer() throws Exception {
        DefaultLitePullConsumer pull = new DefaultLitePullConsumer(spec.group, requests);
        pull.setAllocateMessageQueueStrategy(allocation);
        pull.setAutoCommit(false);
        configure(pull);
        for (String topic : spec.topics) {
            pull.subscribe(topic, newSelector());
        }
        pull.start();
        listener.announceReadyWhen(allocation::isComplete, Listener.FIRST_FETCH_MILLIS);

        CompletableFuture<Void> loopEnd = new CompletableFuture<>();
        Adapter.inBackground(() -> {
            pollUntilClosing(pull);
            loopEnd.complete(null);
        });

        return () -> {
            try {
                loopEnd.get(LOOP_END_MILLIS, TimeUnit.MILLISECONDS);
            } catch (TimeoutException e) {
                // The loop is blocked by a declined message, and has not committed its batch.
            }
            requests.leaveGroup(pull::shutdown);
        };
    }

    private void configure(ClientConfig client) throws Exception {
        RemotingLibrary.configureConnection(client, spec);
        spec.settings.applyTo(client);
    }

    private MessageSelector newSelector() {
        return spec.isSql ? MessageSelector.bySql(spec.expression) : MessageSelector.byTag(spec.expression);
    }

    @SuppressWarnings("deprecation") // 4.9 has only commitSync
    private void pollUntilClosing(DefaultLitePullConsumer pull) {
        while (!listener.isClosing()) {
            List<MessageExt> messages = pull.poll(POLL_MILLIS);
            long received = System.nanoTime();

            List<List<MessageExt>> batches = listener.cutIntoBatches(messages);
            List<CompletableFuture<Listener.Verdict>> verdicts = new ArrayList<>(batches.size());
            for (List<MessageExt> batch : batches) {
                verdicts.add(listener.deliver(batch, RemotingConsumer::describe, received));
            }
            for (int i = 0; i < batches.size(); i++) {
                followVerdict(batches.get(i), verdicts.get(i).join());
            }

            if (!messages.isEmpty()) {
                pull.commitSync();
            }
        }
    }

    /** Reports whether the messages of one call of the listener were consumed. */
    private boolean handleBatch(List<MessageExt> batch) {
        long received = System.nanoTime();
        return followVerdict(batch, listener.deliver(batch, RemotingConsumer::describe, received).join());
    }

    /** Sends the replies, if there are any, and reports whether the batch was consumed. */
    private boolean followVerdict(List<MessageExt> batch, Listener.Verdict verdict) {
        if (verdict.kind == Listener.Verdict.Kind.DECLINED) {
            Listener.blockForever();
        }

        for (int i = 0; i < verdict.replies.length; i++) {
            if (verdict.replies[i] != null) {
                sendReply(batch.get(i), verdict.replies[i]);
            }
        }
        return verdict.kind == Listener.Verdict.Kind.CONSUMED;
    }

    private void sendReply(MessageExt request, byte[] body) {
        try {
            replier.send(MessageUtil.createReplyMessage(request, body));
        } catch (Exception e) {
            if (!requests.isBlocked()) {
                listener.link.reportError(RequestHook.SEND_REPLY_MESSAGE, RemotingProducer.describeFailure(e));
            }
        }
    }

    private static Listener.Delivery describe(MessageExt message) {
        Listener.Delivery delivery = new Listener.Delivery();
        delivery.topic = message.getTopic();
        delivery.broker = message.getBrokerName();
        delivery.queue = message.getQueueId();
        delivery.offset = message.getQueueOffset();
        delivery.storedMillis = message.getStoreTimestamp();
        delivery.reconsumeTimes = message.getReconsumeTimes();
        delivery.flag = message.getFlag();
        delivery.properties = message.getProperties();
        delivery.body = message.getBody();
        return delivery;
    }

    /** The shutdown gets no request through, so the brokers see only that it closes the connections. */
    @Override
    public void crash() {
        requests.block();
        Adapter.inBackground(consumer::close);
    }

    @Override
    public void close() throws Exception {
        if (!requests.isBlocked()) {
            consumer.close();
        }
        if (replier != null) {
            Adapter.inBackground(replier::shutdown);
        }
    }

    /** The client's default strategy. It remembers its results, which tell when the member has its queues. */
    private final class Allocation implements AllocateMessageQueueStrategy {
        private final AllocateMessageQueueStrategy strategy = new AllocateMessageQueueAveragely();

        /** By topic, the latest result for a group that had all members which start together. */
        private final Map<String, List<MessageQueue>> results = new ConcurrentHashMap<>();

        @Override
        public List<MessageQueue> allocate(String group, String member, List<MessageQueue> queues, List<String> members) {
            List<MessageQueue> result = strategy.allocate(group, member, queues, members);
            if (members.size() >= spec.together && members.contains(member)) {
                results.put(queues.get(0).getTopic(), result);
            }
            return result;
        }

        @Override
        public String getName() {
            return strategy.getName();
        }

        /** A broadcast consumer takes all queues, without a strategy. */
        boolean isComplete() {
            return spec.isBroadcast || results.keySet().containsAll(spec.topics);
        }

        boolean isOwned(Set<MessageQueue> owned) {
            if (spec.isBroadcast) {
                return owned.stream().map(MessageQueue::getTopic).distinct().count() >= spec.topics.size();
            }
            return isComplete() && spec.topics.stream().allMatch(topic -> owned.containsAll(results.get(topic)));
        }
    }
}
