import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.compression.CompressionType;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.sysflag.MessageSysFlag;

/**
 * Receives three messages from the topic ToJava, each compressed as its tag says, and sends their bodies to FromJava
 * with the same algorithm. args[0] is the name server.
 */
public class Compressed extends Harness {
    public static void main(String[] args) throws Exception {
        init(args);
        BlockingQueue<MessageExt> received = new LinkedBlockingQueue<>();
        DefaultMQPushConsumer c = pushConsumer("java-inflates");
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.subscribe("ToJava", "*");
        c.registerMessageListener((MessageListenerConcurrently) (messages, x) -> {
            received.addAll(messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        DefaultMQProducer p = start(new DefaultMQProducer("java-deflates"));
        for (int i = 0; i < 3; i++) {
            MessageExt m = received.take();
            CompressionType type = CompressionType.of(m.getTags());
            check(MessageSysFlag.getCompressionType(m.getSysFlag()) == type && m.getStoreSize() < m.getBody().length / 4, m);
            p.setCompressType(type);
            p.send(new Message("FromJava", m.getTags(), m.getBody()), 60_000);
        }
        finish();
    }
}
