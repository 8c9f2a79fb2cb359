import java.nio.file.*;
import java.util.*;
import org.apache.activemq.broker.*;
import org.apache.activemq.broker.region.policy.*;
import org.apache.activemq.plugin.StatisticsBrokerPlugin;
import org.apache.activemq.security.*;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;
import org.apache.activemq.util.*;

/** Runs ActiveMQ Classic in the working directory. The arguments are a file of settings, and host:port. */
public class Classic {
    public static void main(String[] args) throws Exception {
        var settings = new HashMap<String, Object>();
        Files.readAllLines(Path.of(args[0])).forEach(line -> settings.put(line.split("=")[0], line.split("=", 2)[1]));
        var broker = new BrokerService();
        var store = new KahaDBPersistenceAdapter();
        var policy = new PolicyEntry();
        var transport = IntrospectionSupport.extractProperties(settings, "transport.");
        var scheme = Objects.requireNonNullElse(transport.remove("scheme"), "amqp");
        configure(store, IntrospectionSupport.extractProperties(settings, "kahadb."));
        configure(policy, IntrospectionSupport.extractProperties(settings, "policy."));
        configure(broker, settings);
        broker.addConnector(scheme + "://" + args[1] + "?" + URISupport.createQueryString(transport));
        broker.setPersistenceAdapter(store);
        broker.setDestinationPolicy(new PolicyMap());
        broker.getDestinationPolicy().setDefaultEntry(policy);
        broker.getSystemUsage().getMemoryUsage().setPercentOfJvmHeap(70); // as in the distribution's activemq.xml
        var plugins = new ArrayList<BrokerPlugin>(List.of(new StatisticsBrokerPlugin())); // tells clients the backlog
        if (!System.getenv("ACTIVEMQ_USER").isEmpty()) {
            var login = new SimpleAuthenticationPlugin();
            login.setUserPasswords(Map.of(System.getenv("ACTIVEMQ_USER"), System.getenv("ACTIVEMQ_PASSWORD")));
            login.setUserGroups(Map.of(System.getenv("ACTIVEMQ_USER"), Set.of()));
            plugins.add(login);
        }
        broker.setPlugins(plugins.toArray(BrokerPlugin[]::new));
        broker.start();
        System.out.println("ActiveMQ is ready");
        broker.waitUntilStopped();
    }

    static void configure(Object bean, Map<String, Object> settings) {
        IntrospectionSupport.setProperties(bean, settings); // removes those that it has set
        if (!settings.isEmpty()) {
            throw new IllegalArgumentException(bean.getClass().getSimpleName() + " does not accept " + settings);
        }
    }
}
