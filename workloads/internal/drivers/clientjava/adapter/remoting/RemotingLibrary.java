package rmqbench;

import java.io.ByteArrayInputStream;
import java.io.FileInputStream;
import java.nio.charset.StandardCharsets;
import java.io.IOException;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.netty.TlsHelper;
import org.apache.rocketmq.remoting.netty.TlsSystemConfig;

/**
 * The remoting client, rocketmq-client. The sources of this directory use only what 4.9 and 5.x have in common, because
 * they are compiled against the version that the user has chosen.
 */
public final class RemotingLibrary implements Adapter.Library {
    private final Link link;

    private RemotingLibrary(Link link) {
        this.link = link;
    }

    public static void main(String[] args) throws IOException {
        Link link = new Link();
        new Adapter(link, new RemotingLibrary(link)).serve();
    }

    @Override
    public Object[] newConfigurables() {
        return new Object[] {new DefaultMQProducer(), new DefaultMQPushConsumer(), new DefaultLitePullConsumer()};
    }

    @Override
    public Adapter.Producer startProducer(ClientSpec spec) throws Exception {
        return new RemotingProducer(spec, new RequestHook(newSigner(spec), link), link);
    }

    @Override
    public Adapter.Consumer startConsumer(ClientSpec spec, Listener listener) throws Exception {
        return new RemotingConsumer(spec, listener, new RequestHook(newSigner(spec), link));
    }

    /** Says how a client reaches the target. Its own instance name gives it connections and timers of its own. */
    static void configureConnection(ClientConfig client, ClientSpec spec) {
        client.setNamesrvAddr(spec.addresses);
        client.setInstanceName(spec.instance);
        client.setUseTLS(spec.useTls);

        // These stand for the system properties tls.*, which the client reads only once. The warm-up needs other values.
        boolean verifiesServer = !spec.trustedCertificates.isEmpty();
        TlsSystemConfig.tlsTestModeEnable = !verifiesServer && spec.certificate.isEmpty();
        TlsSystemConfig.tlsClientAuthServer = verifiesServer;
        TlsSystemConfig.tlsClientTrustCertPath = spec.trustedCertificates;
        TlsSystemConfig.tlsClientCertPath = spec.certificate;

        // The key has no file. The client opens its path through this hook, which is meant for encrypted keys.
        byte[] key = spec.privateKey.getBytes(StandardCharsets.UTF_8);
        TlsSystemConfig.tlsClientKeyPath = key.length == 0 ? "" : "(in memory)";
        TlsHelper.registerDecryptionStrategy(
                (path, forClient) -> key.length == 0 ? new FileInputStream(path) : new ByteArrayInputStream(key));
    }

    /** Returns the hook that signs requests, or null. Before 5.3.3 it is in a jar that an application may not have. */
    private static RPCHook newSigner(ClientSpec spec) throws ReflectiveOperationException {
        if (spec.accessKey.isEmpty()) {
            return null;
        }

        try {
            Class<?> credentials = Class.forName("org.apache.rocketmq.acl.common.SessionCredentials");
            Class<?> hook = Class.forName("org.apache.rocketmq.acl.common.AclClientRPCHook");
            Object user = credentials.getConstructor(String.class, String.class).newInstance(spec.accessKey, spec.secretKey);
            return (RPCHook) hook.getConstructor(credentials).newInstance(user);
        } catch (ClassNotFoundException e) {
            throw new NoClassDefFoundError(e.getMessage());
        }
    }
}
