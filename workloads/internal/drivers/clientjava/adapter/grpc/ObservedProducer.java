package org.apache.rocketmq.client.java.impl.producer;

import java.util.List;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.TransactionChecker;
import org.apache.rocketmq.client.java.hook.MessageHookPoints;
import org.apache.rocketmq.client.java.hook.MessageInterceptor;
import org.apache.rocketmq.client.java.hook.MessageInterceptorContext;
import org.apache.rocketmq.client.java.hook.MessageInterceptorContextImpl;
import org.apache.rocketmq.client.java.message.GeneralMessage;

/**
 * The client's producer, with an interceptor that shows each attempt of a send. The client's builder accepts no interceptor,
 * and only a class of this package can extend the producer.
 */
public final class ObservedProducer extends ProducerImpl {
    private ObservedProducer(ClientConfiguration configuration, Set<String> topics, int maxAttempts, TransactionChecker checker) {
        super(configuration, topics, maxAttempts, checker);
    }

    /** Starts a producer, as ProducerBuilder.build does. Versions before 5.1 never call onFailure. */
    public static Producer start(ClientConfiguration configuration, Set<String> topics, int maxAttempts,
        TransactionChecker checker, Consumer<GeneralMessage> onAttempt, BiConsumer<GeneralMessage, Throwable> onFailure) {
        ObservedProducer producer = new ObservedProducer(configuration, topics, maxAttempts, checker);
        producer.addMessageInterceptor(new MessageInterceptor() {
            @Override
            public void doBefore(MessageInterceptorContext context, List<GeneralMessage> messages) {
                if (context.getMessageHookPoints() == MessageHookPoints.SEND) {
                    onAttempt.accept(messages.get(0));
                }
            }

            @Override
            public void doAfter(MessageInterceptorContext context, List<GeneralMessage> messages) {
                if (context.getMessageHookPoints() != MessageHookPoints.SEND) {
                    return;
                }

                ((MessageInterceptorContextImpl) context).getAttributes().values().forEach(attribute -> {
                    if (attribute.get() instanceof Throwable) {
                        onFailure.accept(messages.get(0), (Throwable) attribute.get());
                    }
                });
            }
        });

        producer.startAsync().awaitRunning();
        return producer;
    }
}
