import java.time.Duration;
import java.util.Map;

import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;

/**
 * The trial service on rocketmq-client-java, for the kinds grpc (a push consumer) and simple.
 * The argument is the proxy. The group's configuration on the broker limits the retries.
 */
public class GrpcService {
    private static final ClientServiceProvider provider = ClientServiceProvider.loadService();
    private static final Map<String, FilterExpression> subscription =
        Map.of(Handler.TOPIC, new FilterExpression(Handler.TAGS));

    private static Producer producer;

    public static void main(String[] args) throws Exception {
        ClientConfiguration configuration = ClientConfiguration.newBuilder()
            .setEndpoints(args[0])
            .enableSsl(false)
            .setRequestTimeout(Duration.ofSeconds(30)) // for a cold JVM on a busy machine
            .build();

        if (Handler.RESULT_TOPIC != null) {
            producer = provider.newProducerBuilder().setClientConfiguration(configuration).build();
        }

        if (Handler.KIND.equals("simple")) {
            startSimpleConsumer(configuration);
        } else {
            startPushConsumer(configuration);
        }

        System.err.println("the service has started");
        Thread.currentThread().join();
    }

    private static void startPushConsumer(ClientConfiguration configuration) throws Exception {
        provider.newPushConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(Handler.GROUP)
            .setSubscriptionExpressions(subscription)
            .setConsumptionThreadCount(Handler.THREADS)
            .setMessageListener(m -> handle(m) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE)
            .build();
    }

    private static void startSimpleConsumer(ClientConfiguration configuration) throws Exception {
        SimpleConsumer consumer = provider.newSimpleConsumerBuilder()
            .setClientConfiguration(configuration)
            .setConsumerGroup(Handler.GROUP)
            .setSubscriptionExpressions(subscription)
            .setAwaitDuration(Duration.ofSeconds(10))
            .build();

        for (int i = 0; i < Handler.THREADS; i++) {
            new Thread(() -> receiveForever(consumer)).start();
        }
    }

    /** A message that fails is not acknowledged, and returns after its invisible time. */
    private static void receiveForever(SimpleConsumer consumer) {
        while (true) {
            try {
                for (MessageView message : consumer.receive(1, Duration.ofSeconds(10))) {
                    if (handle(message)) {
                        consumer.ack(message);
                    }
                }
            } catch (ClientException e) {
                e.printStackTrace();
            }
        }
    }

    private static boolean handle(MessageView message) {
        String key = message.getKeys().stream().findFirst().orElse("null");
        return Handler.handle(key, message.getDeliveryAttempt(), body -> producer.send(
            provider.newMessageBuilder()
                .setTopic(Handler.RESULT_TOPIC)
                .setKeys(key)
                .setBody(body)
                .build()));
    }
}
