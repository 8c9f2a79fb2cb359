import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.ResponseCode;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Creates a static topic on broker-a and moves it to broker-b with Java's mqadmin,
 * while Java's clients use it; prints "ok" at the end. args[0] is the name server.
 */
public class StaticTopics extends Harness {
    static final String TOPIC = "JavaStatic";
    static final int QUEUES = 2;
    static final int EACH = 5; // messages for each queue at a time

    public static void main(String[] args) throws Exception {
        init(args);
        System.setProperty("rocketmq.client.rebalance.waitInterval", "500"); // before the first consumer
        MQAdminStartup.main0(new String[] {"updateStaticTopic", "-n", ns, "-b", "broker-a", "-t", TOPIC, "-qn", "" + QUEUES}, null);
        DefaultMQProducer producer = new DefaultMQProducer("static-producer");
        producer.setPollNameServerInterval(100);
        start(producer);
        send(producer, 0);
        Map<String, Integer> follows = consume("static-follows");
        await(follows, EACH);
        MQAdminStartup.main0(new String[] {"remappingStaticTopic", "-n", ns, "-b", "broker-b", "-t", TOPIC}, null);
        send(producer, 10_000);
        await(follows, 2 * EACH);
        await(consume("static-comes-late"), 2 * EACH); // it gets the first messages from broker-a by way of broker-b
        finish();
    }

    /** Sends to all queues. While a queue moves, its old broker refuses messages. */
    static void send(DefaultMQProducer producer, long first) throws Exception {
        List<MessageQueue> queues = new ArrayList<>(producer.fetchPublishMessageQueues(TOPIC));
        check(queues.size() == QUEUES, queues);
        for (MessageQueue queue : queues) {
            for (long offset = first; offset < first + EACH; ) {
                Message m = new Message(TOPIC, (queue.getQueueId() + " " + offset).getBytes(StandardCharsets.UTF_8));
                try {
                    SendResult r = producer.send(m, queue);
                    check(r.getQueueOffset() == offset && r.getMessageQueue().getQueueId() == queue.getQueueId(), r);
                    offset++;
                } catch (MQBrokerException e) {
                    check(e.getResponseCode() == ResponseCode.NOT_LEADER_FOR_QUEUE, e);
                    Thread.sleep(20);
                }
            }
        }
    }

    /** Starts a consumer. How often it gets each message is in the result, by queue and offset. */
    static Map<String, Integer> consume(String group) throws Exception {
        Map<String, Integer> got = new ConcurrentHashMap<>();
        DefaultMQPushConsumer consumer = pushConsumer(group);
        consumer.setPollNameServerInterval(100);
        consumer.subscribe(TOPIC, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt m : messages) {
                String body = body(m);
                check(body.equals(m.getQueueId() + " " + m.getQueueOffset()), m);
                got.merge(body, 1, Integer::sum);
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        return got;
    }

    /** Waits until a consumer has so many messages of each queue, each once. */
    static void await(Map<String, Integer> got, int each) throws Exception {
        await(each + " messages of each queue", () -> got.size() >= QUEUES * each);
        check(got.size() == QUEUES * each && got.values().stream().allMatch(n -> n == 1), got);
    }
}
