package rmqbench;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.message.Message;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.SendReceipt;
import org.apache.rocketmq.client.apis.producer.Transaction;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;
import org.apache.rocketmq.client.java.impl.producer.ObservedProducer;
import org.apache.rocketmq.client.java.message.GeneralMessage;

/** A Producer, whose synchronous methods the adapter calls. */
final class GrpcProducer implements Adapter.Producer {
    /** The settings of ProducerBuilder, with its defaults. */
    public static final class Options {
        private int maxAttempts = 3;

        public void setMaxAttempts(int maxAttempts) {
            if (maxAttempts <= 0) {
                throw new IllegalArgumentException("maxAttempts should be positive");
            }
            this.maxAttempts = maxAttempts;
        }
    }

    /** The number of bytes at the start of a body within which the driver puts the identity, unless that is a property. */
    private static final int IDENTITY_BYTES = 128;

    /** The sends in flight, by the result of identify. */
    private final Map<Object, Send> sends = new ConcurrentHashMap<>();
    private final List<String> topics;
    private final Link link;
    private final int id;
    private final Producer producer;

    GrpcProducer(ClientSpec spec, Link link) throws Exception {
        this.topics = spec.topics;
        this.link = link;
        this.id = spec.id;

        Options options = new Options();
        ClientConfiguration configuration = GrpcLibrary.configure(options, spec);
        producer = ObservedProducer.start(configuration, new HashSet<>(topics), options.maxAttempts,
            this::checkTransaction, this::beginAttempt, this::failAttempt);
    }

    @Override
    public Outcome send(Send send) {
        Message message;
        try {
            message = buildMessage(topics.get(send.topic), send.items.get(0));
        } catch (ReflectiveOperationException | RuntimeException e) {
            return Outcome.of(Outcome.Kind.UNSENT, e);
        }

        Object identity = identify(message.getBody(), message.getProperties());
        sends.put(identity, send);
        try {
            SendReceipt receipt = send.isTransaction() ? sendInTransaction(message, send.kind) : producer.send(message);
            return new Outcome(Outcome.Kind.RESPONSE, 0, null).withMessageId(receipt.getMessageId().toString());
        } catch (Exception e) {
            return send.hasAttempt() ? GrpcLibrary.describeFailure(e) : Outcome.of(Outcome.Kind.UNSENT, e);
        } finally {
            sends.remove(identity);
        }
    }

    /**
     * Returns a value that is equal for a message and for its copies. An interceptor gets only a copy, without the message's
     * ID, and is called in another thread for each retry.
     */
    private static Object identify(ByteBuffer body, Map<String, String> properties) {
        int length = body.remaining();
        byte[] start = new byte[Math.min(length, IDENTITY_BYTES)];
        body.get(start);
        return Arrays.asList(length, ByteBuffer.wrap(start), properties);
    }

    private SendReceipt sendInTransaction(Message message, Send.Kind kind) throws ClientException {
        Transaction transaction = producer.beginTransaction();
        SendReceipt receipt = producer.send(message, transaction);

        try {
            if (kind == Send.Kind.COMMIT) {
                transaction.commit();
            } else if (kind == Send.Kind.ROLL_BACK) {
                transaction.rollback();
            }
        } catch (ClientException | RuntimeException e) { // the half message is stored, and the broker will check it
            link.reportError(GrpcLibrary.END_TRANSACTION, GrpcLibrary.describeFailure(e));
        }
        return receipt;
    }

    private static Message buildMessage(String topic, Send.Item item) throws ReflectiveOperationException {
        MessageBuilder message = GrpcLibrary.PROVIDER.newMessageBuilder().setTopic(topic).setBody(item.body);
        for (Map.Entry<String, String> property : item.properties.entrySet()) {
            String value = property.getValue();
            switch (property.getKey()) {
                case GrpcLibrary.TAGS:
                    message.setTag(value);
                    break;
                case GrpcLibrary.KEYS:
                    message.setKeys(value);
                    break;
                case GrpcLibrary.MESSAGE_GROUP:
                    message.setMessageGroup(value);
                    break;
                case GrpcLibrary.DELIVERY_TIME:
                    message.setDeliveryTimestamp(Long.parseLong(value));
                    break;
                case GrpcLibrary.PRIORITY: // since 5.2
                    MessageBuilder.class.getMethod("setPriority", int.class).invoke(message, Integer.valueOf(value));
                    break;
                default:
                    message.addProperty(property.getKey(), value);
            }
        }
        return message.build();
    }

    private void beginAttempt(GeneralMessage message) {
        Send send = sends.get(identify(message.getBody(), message.getProperties()));
        if (send != null) {
            send.beginAttempt();
        }
    }

    private void failAttempt(GeneralMessage message, Throwable error) {
        Send send = sends.get(identify(message.getBody(), message.getProperties()));
        if (send != null) {
            send.endAttempt(GrpcLibrary.describeFailure(error));
        }
    }

    private TransactionResolution checkTransaction(MessageView message) {
        link.write(new Frame.Output(Frame.CHECKED).putInt(id));
        String check = message.getProperties().get(Send.CHECK_PROPERTY);
        if ("commit".equals(check)) {
            return TransactionResolution.COMMIT;
        }
        return "rollback".equals(check) ? TransactionResolution.ROLLBACK : TransactionResolution.UNKNOWN;
    }

    @Override
    public void close() throws IOException {
        producer.close();
    }
}
