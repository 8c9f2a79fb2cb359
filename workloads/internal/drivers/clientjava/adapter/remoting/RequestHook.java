package rmqbench;

import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.exception.RemotingConnectException;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/** Sees the requests of one client. It signs them, and reports the errors that the client would only log. */
final class RequestHook implements RPCHook {
    // The values of RequestCode and ResponseCode, whose package differs between versions.
    static final int SEND_REPLY_MESSAGE = 324;
    private static final int SEND_MESSAGE = 10;
    private static final int SEND_MESSAGE_V2 = 310;
    private static final int UNREGISTER_CLIENT = 35;
    private static final int SUCCESS = 0;
    private static final int PULL_NOT_FOUND = 19;

    private final RPCHook signer;
    private final Link link;

    /** The request-reply message that the current thread is sending. */
    private final ThreadLocal<Send> currentRequest = new ThreadLocal<>();
    private final Map<RemotingCommand, Send> requests = new ConcurrentHashMap<>();
    private final CompletableFuture<Void> unregistered = new CompletableFuture<>();
    private volatile boolean isBlocked;

    RequestHook(RPCHook signer, Link link) {
        this.signer = signer;
        this.link = link;
    }

    /**
     * Counts the attempts of a request-reply message until endRequest. The client sends such a message asynchronously, and
     * repeats the same command from another thread, without calling a SendMessageHook.
     */
    void beginRequest(Send send) {
        currentRequest.set(send);
    }

    void endRequest(Send send) {
        currentRequest.remove();
        requests.values().remove(send);
    }

    /**
     * Shuts the client down, and returns when it has committed its offsets and left its group. The rest of the shutdown
     * only waits for the client's threads, for up to three seconds.
     */
    void leaveGroup(Runnable shutdown) {
        Adapter.inBackground(() -> {
            try {
                shutdown.run();
                unregistered.complete(null);
            } catch (RuntimeException e) {
                unregistered.completeExceptionally(e);
            }
        });
        unregistered.join();
    }

    /** Makes all later requests fail before they are written. */
    void block() {
        isBlocked = true;
    }

    boolean isBlocked() {
        return isBlocked;
    }

    /** Throws a checked exception from a method that does not declare it. */
    @SuppressWarnings("unchecked")
    private static <E extends Exception> void throwUndeclared(Exception e) throws E {
        throw (E) e;
    }

    @Override
    public void doBeforeRequest(String address, RemotingCommand request) {
        if (isBlocked) { // an unchecked exception would abort the client's shutdown before it closes the connections
            RequestHook.<RuntimeException>throwUndeclared(new RemotingConnectException(address));
        }

        if (request.getCode() == SEND_MESSAGE || request.getCode() == SEND_MESSAGE_V2) {
            Send repeated = requests.get(request);
            if (repeated != null) {
                repeated.beginAttempt();
            } else if (currentRequest.get() != null) {
                requests.put(request, currentRequest.get());
            }
        }

        if (signer != null) {
            signer.doBeforeRequest(address, request);
        }
    }

    @Override
    public void doAfterResponse(String address, RemotingCommand request, RemotingCommand response) {
        // Client 5.1 passes no request with the response to a pop. An exception here would make it discard the messages.
        if (request == null) {
            return;
        }

        if (request.getCode() == UNREGISTER_CLIENT) {
            unregistered.complete(null);
        } else if (response != null && response.getCode() != SUCCESS && response.getCode() != PULL_NOT_FOUND) {
            link.reportError(request.getCode(), new Outcome(Outcome.Kind.RESPONSE, response.getCode(), response.getRemark()));
        }
    }
}
