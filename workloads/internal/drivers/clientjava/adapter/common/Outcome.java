package rmqbench;

/** What became of a send, of one of its attempts, or of another request. The driver interprets the codes. */
final class Outcome {
    enum Kind {
        /** The server has responded with a code, which is 0 for success. */
        RESPONSE,
        /** A gRPC call has ended with a status code other than OK. */
        GRPC_STATUS,
        UNSENT,
        TIMEOUT,
        BROKEN,
        NO_REPLY,
        ONE_WAY
    }

    /** The outcome of an attempt that the client has repeated without showing why. */
    static final Outcome UNSEEN = new Outcome(Kind.BROKEN, 0, "the client does not say why the attempt failed");

    private final Kind kind;
    private final int code;
    private final String remark;
    private String broker;
    private int queue = -1;
    private long offset = -1;
    private String messageId;

    Outcome(Kind kind, int code, String remark) {
        this.kind = kind;
        this.code = code;
        this.remark = remark;
    }

    /** Returns the outcome of a request that has failed without a response. */
    static Outcome of(Kind kind, Throwable error) {
        return new Outcome(kind, 0, error.toString());
    }

    Outcome at(String brokerName, int queueId, long queueOffset) {
        broker = brokerName;
        queue = queueId;
        offset = queueOffset;
        return this;
    }

    Outcome withMessageId(String id) {
        messageId = id;
        return this;
    }

    Frame.Output putInto(Frame.Output frame) {
        return frame.putInt(kind.ordinal()).putInt(code).putString(remark).putString(broker).putInt(queue).putLong(offset)
            .putString(messageId);
    }
}
