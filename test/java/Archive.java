import org.apache.rocketmq.broker.BrokerStartup;
import org.apache.rocketmq.namesrv.NamesrvStartup;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Uses what the tests use of RocketMQ, so that its classes are loaded when the
 * machine ends: args are the files of a name server and of a broker, and the
 * addresses of both.
 */
public class Archive {
    public static void main(String[] args) throws Exception {
        NamesrvStartup.main0(new String[] {"-c", args[0]});
        BrokerStartup.start(BrokerStartup.createBrokerController(new String[] {"-n", args[2], "-c", args[1]}));
        String topic = "Archive";
        for (String line : new String[] {
            "updateTopic -n " + args[2] + " -b " + args[3] + " -t " + topic, "clusterList -n " + args[2], "topicRoute -n " + args[2] + " -t " + topic,
            "sendMessage -n " + args[2] + " -t " + topic + " -p hello", "consumeMessage -n " + args[2] + " -t " + topic + " -c 1",
        }) {
            MQAdminStartup.main0(line.split(" "), null);
        }
        System.exit(0);
    }
}
