package rmqbench;

import java.util.List;
import java.util.Map;

/** Describes a producer or a consumer that is to be started. The type clientSpec of the driver explains the fields. */
final class ClientSpec {
    enum Kind { PRODUCER, TRANSACTION_PRODUCER, PUSH, ORDERLY, PULL, POP }

    final int id;
    final Kind kind;
    final String addresses;
    final String accessKey;
    final String secretKey;
    final boolean useTls;
    final String trustedCertificates;
    final String certificate;
    final String privateKey; // PEM text, unlike the two paths above
    final String instance;
    final String group;
    final List<String> topics;
    final String expression;
    final boolean isSql;
    final boolean isBroadcast;
    final int together;
    final int batchSize;
    final int threads;
    final int receiveSize;
    final int invisibleMillis;
    final boolean isHandledAtOnce;
    final boolean replies;
    final Settings settings;

    ClientSpec(Frame.Input frame) {
        id = frame.getInt();
        kind = Kind.values()[frame.getInt()];

        addresses = frame.getString();
        accessKey = frame.getString();
        secretKey = frame.getString();
        useTls = frame.getBoolean();
        trustedCertificates = frame.getString();
        certificate = frame.getString();
        privateKey = frame.getString();

        instance = frame.getString();
        group = frame.getString();
        topics = frame.getStrings();

        expression = frame.getString();
        isSql = frame.getBoolean();
        isBroadcast = frame.getBoolean();
        together = frame.getInt();
        batchSize = frame.getInt();
        threads = frame.getInt();
        receiveSize = frame.getInt();
        invisibleMillis = frame.getInt();
        isHandledAtOnce = frame.getBoolean();
        replies = frame.getBoolean();

        Map<String, String> ofWorkload = frame.getMap();
        settings = new Settings(ofWorkload, frame.getMap());
    }
}
