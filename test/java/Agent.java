import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

import com.alibaba.fastjson.JSON;
import com.alibaba.fastjson.JSONObject;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * Runs Apache RocketMQ's producers and consumers for java_test.go, until its input ends.
 * Each line of input is a command in JSON, and each line of output is the result of a command
 * or a delivery. A delivery blocks its listener until the command "settle" gives its outcome.
 */
public class Agent {
    static final int TIMEOUT_MS = 120_000;
    static final PrintStream OUT = System.out;
    static final ExecutorService COMMANDS = Executors.newCachedThreadPool();
    static final ScheduledExecutorService COMMITS = Executors.newScheduledThreadPool(4);
    static final AtomicLong DELIVERY_IDS = new AtomicLong();

    // Clients have the id of the command that started them.
    static final Map<Long, TransactionMQProducer> PRODUCERS = new ConcurrentHashMap<>();
    static final Map<Long, Runnable> SHUTDOWNS = new ConcurrentHashMap<>();
    static final Map<Long, CompletableFuture<Boolean>> UNSETTLED = new ConcurrentHashMap<>();

    public static void main(String[] args) throws Exception {
        System.setOut(System.err); // libraries must not write into the protocol
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            JSONObject command = JSON.parseObject(line);
            COMMANDS.execute(() -> respond(command));
        }
        Runtime.getRuntime().halt(0);
    }

    static void respond(JSONObject command) {
        JSONObject result = new JSONObject().fluentPut("id", command.getLongValue("id"));
        try {
            execute(command, result);
        } catch (Throwable e) {
            result.put("error", e.toString());
            for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                if (cause instanceof MQBrokerException) {
                    result.put("code", ((MQBrokerException) cause).getResponseCode());
                    result.put("error", cause.toString());
                }
            }
        }
        OUT.println(result.toJSONString());
    }

    static void execute(JSONObject command, JSONObject result) throws Exception {
        long id = command.getLongValue("id");
        long target = command.getLongValue("target");
        JSONObject endpoint = command.getJSONObject("endpoint");
        JSONObject args = command.getJSONObject("args");
        switch (command.getString("op")) {
            case "ping":
                break;
            case "producer":
                TransactionMQProducer producer = startProducer("producer-" + id, args.getString("group"), endpoint);
                PRODUCERS.put(id, producer);
                SHUTDOWNS.put(id, producer::shutdown);
                break;
            case "consumer":
                SHUTDOWNS.put(id, startConsumer(id, endpoint, args));
                break;
            case "send":
                result.put("sent", send(PRODUCERS.get(target), command.getString("topic"), args));
                break;
            case "settle":
                UNSETTLED.remove(target).complete(command.getBooleanValue("success"));
                break;
            case "stop":
                SHUTDOWNS.remove(target).run();
                break;
            default:
                throw new IllegalArgumentException(command.toJSONString());
        }
    }

    static RPCHook signer(JSONObject endpoint) {
        String user = endpoint.getString("user");
        return user.isEmpty() ? null : new AclClientRPCHook(new SessionCredentials(user, endpoint.getString("password")));
    }

    /** Gives a client connections of its own, and makes it notice a new master within a second. */
    static void configure(ClientConfig client, String instance, JSONObject endpoint) {
        client.setInstanceName(instance);
        client.setNamesrvAddr(endpoint.getString("nameServer"));
        client.setUseTLS(endpoint.getBooleanValue("tls"));
        // A request that is in flight when the master is killed blocks one of the client's background threads until it
        // times out, which has to be well before the test does.
        client.setMqClientApiTimeout(TIMEOUT_MS / 4);
        client.setPollNameServerInterval(1000);
        client.setHeartbeatBrokerInterval(1000);
    }

    static TransactionMQProducer startProducer(String instance, String group, JSONObject endpoint) throws Exception {
        TransactionMQProducer producer = new TransactionMQProducer(group, signer(endpoint));
        configure(producer, instance, endpoint);
        producer.setSendMsgTimeout(TIMEOUT_MS);
        producer.setRetryTimesWhenSendFailed(0);
        producer.setRetryTimesWhenSendAsyncFailed(0);
        producer.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message m, Object arg) {
                return LocalTransactionState.UNKNOW;
            }

            public LocalTransactionState checkLocalTransaction(MessageExt m) {
                return "commit".equals(m.getUserProperty("check")) ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
            }
        });
        producer.start();
        return producer;
    }

    static JSONObject send(TransactionMQProducer producer, String topic, JSONObject args) throws Exception {
        List<Message> messages = new ArrayList<>();
        for (Object body : args.getJSONArray("bodies")) {
            messages.add(new Message(topic, ((String) body).getBytes(StandardCharsets.UTF_8)));
        }
        Message first = messages.get(0);
        if (args.getIntValue("delayLevel") > 0) {
            first.setDelayTimeLevel(args.getIntValue("delayLevel"));
        }
        if (args.getLongValue("deliverAtMs") > 0) {
            first.setDeliverTimeMs(args.getLongValue("deliverAtMs"));
        }
        if (args.getBooleanValue("request")) {
            return new JSONObject().fluentPut("reply", text(request(producer, first)));
        }
        SendResult result;
        if (!args.getString("check").isEmpty()) {
            first.putUserProperty("check", args.getString("check"));
            result = producer.sendMessageInTransaction(first, null);
        } else {
            MessageQueue queue = new MessageQueue(topic, "broker-a", args.getIntValue("queue"));
            result = messages.size() > 1 ? producer.send(messages, queue) : producer.send(first, queue);
        }
        return new JSONObject().fluentPut("offset", checked(result).getQueueOffset());
    }

    static SendResult checked(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) {
            throw new IllegalStateException(result.toString());
        }
        return result;
    }

    /** Uses a callback, because the blocking request of 5.3.3 gives up as soon as the send is acknowledged. */
    static Message request(DefaultMQProducer producer, Message m) throws Exception {
        CompletableFuture<Message> reply = new CompletableFuture<>();
        producer.request(m, new RequestCallback() {
            public void onSuccess(Message r) {
                if (r != null) { // null reports the acknowledgement
                    reply.complete(r);
                }
            }

            public void onException(Throwable e) {
                reply.completeExceptionally(e);
            }
        }, TIMEOUT_MS);
        return reply.get();
    }

    /** Starts a push consumer, and returns what stops it. */
    static Runnable startConsumer(long id, JSONObject endpoint, JSONObject args) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(args.getString("group"), signer(endpoint), new AllocateMessageQueueAveragely());
        configure(consumer, "consumer-" + id, endpoint);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(args.getString("topic"), "*");
        if (args.getLongValue("invisibleMs") > 0) {
            consumer.setClientRebalance(false); // the broker assigns the queues, and tells the client to pop
            consumer.setPopInvisibleTime(args.getLongValue("invisibleMs"));
        }
        DefaultMQProducer replier = args.getBooleanValue("reply") ? startProducer("replier-" + id, "replier", endpoint) : null;
        if (args.getBooleanValue("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) ->
                deliver(id, messages.get(0), replier) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                deliver(id, messages.get(0), replier) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        consumer.start();
        // The client's own first commit comes after ten seconds, whatever its settings are.
        Future<?> commits = COMMITS.scheduleWithFixedDelay(
            consumer.getDefaultMQPushConsumerImpl()::persistConsumerOffset, 500, 500, TimeUnit.MILLISECONDS);
        return () -> {
            commits.cancel(false);
            consumer.shutdown();
            if (replier != null) {
                replier.shutdown();
            }
        };
    }

    /** Passes a message to the test, and returns whether it was consumed. replier may be null. */
    static boolean deliver(long consumer, MessageExt m, DefaultMQProducer replier) {
        long id = DELIVERY_IDS.incrementAndGet();
        CompletableFuture<Boolean> settled = new CompletableFuture<>();
        UNSETTLED.put(id, settled);
        JSONObject delivery = new JSONObject().fluentPut("body", text(m)).fluentPut("attempt", m.getReconsumeTimes())
            .fluentPut("queue", m.getQueueId()).fluentPut("offset", m.getQueueOffset());
        OUT.println(new JSONObject().fluentPut("id", id).fluentPut("consumer", consumer).fluentPut("delivery", delivery).toJSONString());
        boolean success = settled.join();
        if (success && replier != null) {
            try {
                checked(replier.send(MessageUtil.createReplyMessage(m, ("re: " + text(m)).getBytes(StandardCharsets.UTF_8))));
            } catch (Exception e) {
                e.printStackTrace(); // the requester times out, and the test shows this
            }
        }
        return success;
    }

    static String text(Message m) {
        return new String(m.getBody(), StandardCharsets.UTF_8);
    }
}
