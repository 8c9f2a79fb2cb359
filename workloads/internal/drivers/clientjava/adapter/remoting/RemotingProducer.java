package rmqbench;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.exception.RequestTimeoutException;
import org.apache.rocketmq.client.hook.SendMessageContext;
import org.apache.rocketmq.client.hook.SendMessageHook;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.MessageQueueSelector;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.exception.RemotingConnectException;
import org.apache.rocketmq.remoting.exception.RemotingTimeoutException;
import org.apache.rocketmq.remoting.exception.RemotingTooMuchRequestException;

/** A DefaultMQProducer or a TransactionMQProducer, whose synchronous methods the adapter calls. */
final class RemotingProducer implements Adapter.Producer, SendMessageHook, TransactionListener {
    /** The response code of each SendStatus, by its ordinal. */
    private static final int[] STATUS_CODES = {0, 10, 12, 11};

    private static final int IDLE_BATCH_DELAY_MILLIS = 400;

    private static final MessageQueueSelector BY_INDEX = (queues, message, index) -> queues.get((Integer) index % queues.size());

    /** A synchronous send calls the hooks of its attempts in the caller's thread. */
    private static final ThreadLocal<Send> CURRENT = new ThreadLocal<>();

    private final DefaultMQProducer producer;
    private final List<String> topics;
    private final RequestHook requests;
    private final Link link;
    private final int id;

    @SuppressWarnings("deprecation") // there is no other way to register a hook
    RemotingProducer(ClientSpec spec, RequestHook requests, Link link) throws Exception {
        this.topics = spec.topics;
        this.requests = requests;
        this.link = link;
        this.id = spec.id;

        if (spec.kind == ClientSpec.Kind.TRANSACTION_PRODUCER) {
            TransactionMQProducer transactional = new TransactionMQProducer(spec.group, requests);
            transactional.setTransactionListener(this);
            producer = transactional;
        } else {
            producer = new DefaultMQProducer(spec.group, requests);
        }

        RemotingLibrary.configureConnection(producer, spec);
        spec.settings.applyTo(producer);
        producer.getDefaultMQProducerImpl().registerSendMessageHook(this);
        producer.start();
        slowDownIdleBatching();

        // An application that has been running has its routes and connections. The first sends must not pay for them.
        MQClientInstance instance = MQClientManager.getInstance().getOrCreateMQClientInstance(producer);
        topics.forEach(instance::updateTopicRouteInfoFromNameServer);
        instance.sendHeartbeatToAllBrokerWithLock();
    }

    /**
     * In 5.x, two threads of each producer look for due batches every 5 ms, even if autoBatch is off. With many producers
     * in one JVM, that alone makes the generator late. No send depends on the interval then.
     */
    private void slowDownIdleBatching() throws ReflectiveOperationException {
        try {
            if (!(Boolean) DefaultMQProducer.class.getMethod("getAutoBatch").invoke(producer)) {
                DefaultMQProducer.class.getMethod("batchMaxDelayMs", int.class).invoke(producer, IDLE_BATCH_DELAY_MILLIS);
            }
        } catch (NoSuchMethodException e) {
            // This version has no such threads.
        }
    }

    @Override
    public Outcome send(Send send) {
        CURRENT.set(send);
        try {
            return call(send);
        } catch (Exception e) {
            // The exception of the whole call does not name the broker, and may say only that the time is up.
            Outcome last = send.lastAttempt();
            return last != null ? last : describeFailure(e);
        } finally {
            CURRENT.remove();
        }
    }

    private Outcome call(Send send) throws Exception {
        List<Message> messages = new ArrayList<>(send.items.size());
        for (Send.Item item : send.items) {
            Message message = new Message(topics.get(send.topic), item.body);
            item.properties.forEach((name, value) -> MessageAccessor.putProperty(message, name, value));
            messages.add(message);
        }

        Message message = messages.get(0);
        boolean isOrdered = send.queue >= 0;
        switch (send.kind) {
            case SINGLE:
                return describeResult(isOrdered ? producer.send(message, BY_INDEX, send.queue) : producer.send(message));
            case BATCH:
                return describeResult(producer.send(messages));
            case ONE_WAY:
                producer.sendOneway(message);
                return send.lastAttempt();
            case REQUEST:
                return request(message, send);
            default:
                return describeResult(producer.sendMessageInTransaction(message, send.kind));
        }
    }

    /**
     * Sends a request, and waits for its reply. The client's synchronous method cannot do that: in 5.3.3 it reports a timeout
     * as soon as the broker has stored the request.
     */
    private Outcome request(Message message, Send send) throws Exception {
        CompletableFuture<Outcome> outcome = new CompletableFuture<>();
        RequestCallback callback = new RequestCallback() {
            @Override
            public void onSuccess(Message reply) {
                if (reply != null) { // null says only that the request is stored
                    outcome.complete(new Outcome(Outcome.Kind.RESPONSE, 0, null));
                }
            }

            @Override
            public void onException(Throwable error) {
                outcome.complete(describeFailure(error));
            }
        };

        requests.beginRequest(send);
        try {
            if (send.queue >= 0) {
                producer.request(message, BY_INDEX, send.queue, callback, producer.getSendMsgTimeout());
            } else {
                producer.request(message, callback, producer.getSendMsgTimeout());
            }
            return outcome.get(producer.getSendMsgTimeout(), TimeUnit.MILLISECONDS);
        } catch (TimeoutException e) {
            return new Outcome(Outcome.Kind.NO_REPLY, 0, null);
        } finally {
            requests.endRequest(send);
        }
    }

    private static Outcome describeResult(SendResult result) {
        MessageQueue queue = result.getMessageQueue();
        return new Outcome(Outcome.Kind.RESPONSE, STATUS_CODES[result.getSendStatus().ordinal()], null)
            .at(queue.getBrokerName(), queue.getQueueId(), result.getQueueOffset())
            .withMessageId(result.getMsgId());
    }

    static Outcome describeFailure(Throwable error) {
        if (error instanceof MQBrokerException) {
            MQBrokerException rejection = (MQBrokerException) error;
            return new Outcome(Outcome.Kind.RESPONSE, rejection.getResponseCode(), rejection.getErrorMessage());
        } else if (error instanceof RequestTimeoutException) {
            return Outcome.of(Outcome.Kind.NO_REPLY, error);
        } else if (error instanceof RemotingTimeoutException) {
            return Outcome.of(Outcome.Kind.TIMEOUT, error);
        } else if (error instanceof RemotingConnectException || error instanceof RemotingTooMuchRequestException) {
            return Outcome.of(Outcome.Kind.UNSENT, error);
        } else if (error instanceof MQClientException && error.getCause() != null) {
            return describeFailure(error.getCause());
        } else if (error instanceof MQClientException) { // no route, or a message that the client refuses
            return Outcome.of(Outcome.Kind.UNSENT, error);
        }
        return Outcome.of(Outcome.Kind.BROKEN, error);
    }

    @Override
    public String hookName() {
        return "rmqbench";
    }

    @Override
    public void sendMessageBefore(SendMessageContext context) {
        CURRENT.get().beginAttempt();
    }

    @Override
    public void sendMessageAfter(SendMessageContext context) {
        Send send = CURRENT.get();
        if (send == null) { // the callback of a request-reply message
            return;
        }

        MessageQueue queue = context.getMq();
        if (context.getException() != null) {
            send.endAttempt(describeFailure(context.getException()).at(queue.getBrokerName(), queue.getQueueId(), -1));
        } else if (context.getSendResult() != null) {
            send.endAttempt(describeResult(context.getSendResult()));
        } else if (send.kind == Send.Kind.ONE_WAY) {
            send.endAttempt(new Outcome(Outcome.Kind.ONE_WAY, 0, null).at(queue.getBrokerName(), queue.getQueueId(), -1));
        }
    }

    @Override
    public LocalTransactionState executeLocalTransaction(Message message, Object kind) {
        return decide(kind == Send.Kind.COMMIT, kind == Send.Kind.ROLL_BACK);
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt message) {
        link.write(new Frame.Output(Frame.CHECKED).putInt(id));
        String check = message.getProperty(Send.CHECK_PROPERTY);
        return decide("commit".equals(check), "rollback".equals(check));
    }

    private static LocalTransactionState decide(boolean commits, boolean rollsBack) {
        if (commits) {
            return LocalTransactionState.COMMIT_MESSAGE;
        }
        return rollsBack ? LocalTransactionState.ROLLBACK_MESSAGE : LocalTransactionState.UNKNOW;
    }

    @Override
    public void close() {
        requests.leaveGroup(producer::shutdown);
    }
}
