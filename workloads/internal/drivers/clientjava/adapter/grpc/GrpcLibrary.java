package rmqbench;

import java.io.IOException;
import java.net.ConnectException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientConfigurationBuilder;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;

/** The gRPC client, rocketmq-client-java. */
public final class GrpcLibrary implements Adapter.Library {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();

    // The driver names the parts of a message by the properties in which brokers store them.
    static final String TAGS = "TAGS";
    static final String KEYS = "KEYS";
    static final String MESSAGE_ID = "UNIQ_KEY";
    static final String MESSAGE_GROUP = "__SHARDINGKEY";
    static final String DELIVERY_TIME = "TIMER_DELIVER_MS";
    static final String PRIORITY = "_SYS_MSG_PRIORITY_";
    static final String RECEIPT_HANDLE = "POP_CK";

    // The driver names requests by the codes with which a proxy passes them on.
    static final int END_TRANSACTION = 37;
    static final int POP_MESSAGE = 200050;
    static final int ACK_MESSAGE = 200051;

    /** A ClientException has its code only in its text. */
    private static final Pattern RESPONSE = Pattern.compile("response-code=(\\d+)] (.*)", Pattern.DOTALL);

    private final Link link;

    private GrpcLibrary(Link link) {
        this.link = link;
    }

    public static void main(String[] args) throws IOException {
        Link link = new Link();
        new Adapter(link, new GrpcLibrary(link)).serve();
    }

    @Override
    public Object[] newConfigurables() {
        return new Object[] {
            ClientConfiguration.newBuilder(), new GrpcProducer.Options(),
            PROVIDER.newPushConsumerBuilder(), PROVIDER.newSimpleConsumerBuilder(),
        };
    }

    @Override
    public Adapter.Producer startProducer(ClientSpec spec) throws Exception {
        return new GrpcProducer(spec, link);
    }

    @Override
    public Adapter.Consumer startConsumer(ClientSpec spec, Listener listener) throws Exception {
        return new GrpcConsumer(spec, listener);
    }

    /** Applies the settings of a client to its builder, and returns its configuration. */
    static ClientConfiguration configure(Object builder, ClientSpec spec) throws Exception {
        ClientConfigurationBuilder configuration = ClientConfiguration.newBuilder();
        configuration.setEndpoints(spec.addresses).enableSsl(spec.useTls);
        if (!spec.accessKey.isEmpty()) {
            configuration.setCredentialProvider(new StaticSessionCredentialsProvider(spec.accessKey, spec.secretKey));
        }

        spec.settings.applyTo(configuration, builder);
        return configuration.build();
    }

    static Outcome describeFailure(Throwable error) {
        Outcome outcome = null;
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            Matcher response = RESPONSE.matcher(String.valueOf(cause.getMessage()));
            if (cause instanceof ClientException && response.find()) {
                return new Outcome(Outcome.Kind.RESPONSE, Integer.parseInt(response.group(1)), response.group(2));
            } else if (cause instanceof ConnectException) {
                return Outcome.of(Outcome.Kind.UNSENT, cause);
            } else if (cause.getClass().getSimpleName().equals("StatusRuntimeException")) { // its package depends on the jar
                outcome = new Outcome(Outcome.Kind.GRPC_STATUS, 0, cause.getMessage());
            }
        }
        return outcome != null ? outcome : Outcome.of(Outcome.Kind.BROKEN, error);
    }
}
