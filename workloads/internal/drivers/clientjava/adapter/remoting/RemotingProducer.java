package rmqbench;

import java.util.ArrayList;
import java.util.List;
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

    private static final MessageQueueSelector BY_INDEX = (queues, message, index) -> queues.get((Integer) index % queues.size());

    /** A synchronous send calls the hooks of its attempts in the caller's thread. */
    private static final ThreadLocal<Send> CURRENT = new ThreadLocal<>();

    private final DefaultMQProducer producer;
    private final List<String> topics;
    private final RequestHook requests;

    @SuppressWarnings("deprecation") // there is no other way to register a hook
    RemotingProducer(ClientSpec spec, RequestHook requests) throws Exception {
        this.topics = spec.topics;
        this.requests = requests;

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

        // An application that has been running has its routes and connections. The first sends must not pay for them.
        MQClientInstance instance = MQClientManager.getInstance().getOrCreateMQClientInstance(producer);
        topics.forEach(instance::updateTopicRouteInfoFromNameServer);
        instance.sendHeartbeatToAllBrokerWithLock();
    }

    @Override
    public Outcome send(Send send) {
        CURRENT.set(send);
        try {
            return call(send);
        } catch (RequestTimeoutException e) {
            return Outcome.of(Outcome.Kind.NO_REPLY, e);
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
                sendOneWay(message, send.queue);
                return send.lastAttempt();
            case REQUEST:
                request(message, send);
                return new Outcome(Outcome.Kind.RESPONSE, 0, null);
            default:
                return describeResult(producer.sendMessageInTransaction(message, send.kind));
        }
    }

    private void sendOneWay(Message message, int queue) throws Exception {
        if (queue >= 0) {
            producer.sendOneway(message, BY_INDEX, queue);
        } else {
            producer.sendOneway(message);
        }
    }

    private void request(Message message, Send send) throws Exception {
        requests.beginRequest(send);
        try {
            if (send.queue >= 0) {
                producer.request(message, BY_INDEX, send.queue, producer.getSendMsgTimeout());
            } else {
                producer.request(message, producer.getSendMsgTimeout());
            }
        } finally {
            requests.endRequest(send);
        }
    }

    private static Outcome describeResult(SendResult result) {
        MessageQueue queue = result.getMessageQueue();
        return new Outcome(Outcome.Kind.RESPONSE, STATUS_CODES[result.getSendStatus().ordinal()], null)
            .at(queue.getBrokerName(), queue.getQueueId(), result.getQueueOffset());
    }

    static Outcome describeFailure(Throwable error) {
        if (error instanceof MQBrokerException) {
            MQBrokerException rejection = (MQBrokerException) error;
            return new Outcome(Outcome.Kind.RESPONSE, rejection.getResponseCode(), rejection.getErrorMessage());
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
        producer.shutdown();
    }
}
