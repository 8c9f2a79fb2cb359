import java.util.List;

import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.protocol.heartbeat.MessageModel;

/**
 * The trial service on rocketmq-client, for the kinds concurrent, orderly, pop, broadcast and pull.
 * The argument is the name server. The kind pop also needs `mqadmin setConsumeMode`.
 */
public class RemotingService {
    // On a busy machine, the first route query of a cold JVM can exceed the default of 3 s.
    private static final int ROUTE_TIMEOUT_MILLIS = 30_000;

    private static DefaultMQProducer producer;

    public static void main(String[] args) throws Exception {
        if (Handler.RESULT_TOPIC != null) {
            producer = new DefaultMQProducer(Handler.GROUP);
            producer.setNamesrvAddr(args[0]);
            producer.setMqClientApiTimeout(ROUTE_TIMEOUT_MILLIS);
            producer.start();
        }

        if (Handler.KIND.equals("pull")) {
            pollForever(args[0]);
        } else {
            startPushConsumer(args[0]);
        }
    }

    private static void startPushConsumer(String nameServer) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(Handler.GROUP);
        consumer.setNamesrvAddr(nameServer);
        consumer.setMqClientApiTimeout(ROUTE_TIMEOUT_MILLIS);
        consumer.setConsumeThreadMin(Handler.THREADS);
        consumer.setConsumeThreadMax(Handler.THREADS);
        consumer.setClientRebalance(!Handler.KIND.equals("pop"));
        consumer.subscribe(Handler.TOPIC, Handler.TAGS);

        // The defaults are those of the client.
        consumer.setMaxReconsumeTimes(Integer.getInteger("maxRetries", -1));
        consumer.setConsumeMessageBatchMaxSize(Integer.getInteger("batch", 1));
        consumer.setSuspendCurrentQueueTimeMillis(Integer.getInteger("suspendMillis", 1000));

        if (Handler.KIND.equals("broadcast")) {
            consumer.setMessageModel(MessageModel.BROADCASTING);
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        }

        if (Handler.KIND.equals("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) ->
                handle(messages)
                    ? ConsumeOrderlyStatus.SUCCESS
                    : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                handle(messages)
                    ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS
                    : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }

        consumer.start();
        Runtime.getRuntime().addShutdownHook(new Thread(consumer::shutdown));
        System.err.println("the service has started");
    }

    /** Handles the messages in one thread. A lite pull consumer has no retries. */
    private static void pollForever(String nameServer) throws Exception {
        DefaultLitePullConsumer consumer = new DefaultLitePullConsumer(Handler.GROUP);
        consumer.setNamesrvAddr(nameServer);
        consumer.setMqClientApiTimeout(ROUTE_TIMEOUT_MILLIS);
        consumer.subscribe(Handler.TOPIC, Handler.TAGS);
        consumer.start();
        System.err.println("the service has started");

        while (true) {
            handle(consumer.poll());
        }
    }

    private static boolean handle(List<MessageExt> messages) {
        boolean succeeded = true;
        for (MessageExt message : messages) {
            int attempt = message.getReconsumeTimes() + 1;
            succeeded &= Handler.handle(message.getKeys(), attempt, body -> reply(message, body));
        }
        return succeeded;
    }

    private static void reply(MessageExt request, byte[] body) throws Exception {
        Message result = new Message(Handler.RESULT_TOPIC, "confirmed", request.getKeys(), body);
        String traceId = request.getUserProperty("traceId");
        if (traceId != null) {
            result.putUserProperty("traceId", traceId);
        }
        producer.send(result);
    }
}
