import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Replies on the topic JavaReplies, asks there and on GoReplies, on the cluster
 * of the name server args[0]. It prints "ready" when it has all its answers,
 * goes on replying until its input ends, and prints "ok".
 */
public class Replies extends Harness {
    static final List<Throwable> failed = Collections.synchronizedList(new java.util.ArrayList<>());

    public static void main(String[] args) throws Exception {
        init(args);
        DefaultMQProducer replier = start(new DefaultMQProducer("java-replier"));
        DefaultMQPushConsumer c = pushConsumer("java-repliers");
        c.subscribe("JavaReplies", "*");
        c.registerMessageListener((MessageListenerConcurrently) (messages, x) -> {
            for (MessageExt m : messages) {
                try {
                    byte[] body = ("re: " + body(m)).getBytes(StandardCharsets.UTF_8);
                    SendResult r = replier.send(MessageUtil.createReplyMessage(m, body));
                    check(r.getSendStatus() == SendStatus.SEND_OK && r.getMessageQueue().getTopic().equals("DefaultCluster_REPLY_TOPIC"), r);
                } catch (Throwable e) {
                    failed.add(e);
                }
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        DefaultMQProducer asks = start(new DefaultMQProducer("java-asks"));
        String large = "x".repeat(20_000); // beyond 4 KB bodies travel compressed, which the client in Go does not undo
        for (String[] q : new String[][] {{"JavaReplies", "short"}, {"JavaReplies", large}, {"GoReplies", "short"}, {"GoReplies", "again"}}) {
            check(body(request(asks, message(q[0], q[1]))).equals("re: " + q[1]), q[0]);
        }
        System.out.println("ready");
        while (System.in.read() >= 0) {
            continue;
        }
        check(failed.isEmpty(), failed);
        finish();
    }

    /**
     * Asks with a callback. This client calls it with null as soon as the broker
     * has the message; its request that waits gives up then.
     */
    static Message request(DefaultMQProducer asks, Message m) throws Exception {
        CompletableFuture<Message> reply = new CompletableFuture<>();
        asks.request(m, new RequestCallback() {
            public void onSuccess(Message r) {
                if (r != null) {
                    reply.complete(r);
                }
            }

            public void onException(Throwable e) {
                reply.completeExceptionally(e);
            }
        }, TIMEOUT_MILLIS);
        return reply.get(TIMEOUT_MILLIS, TimeUnit.MILLISECONDS);
    }

    static Message message(String topic, String body) {
        return new Message(topic, body.getBytes(StandardCharsets.UTF_8));
    }
}
