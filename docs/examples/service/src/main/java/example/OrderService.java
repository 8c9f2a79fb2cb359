package example;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.context.properties.ConfigurationPropertiesScan;
import org.springframework.scheduling.annotation.EnableScheduling;

/**
 * An ordinary service, which knows nothing of rmqbench. {@link OrderController} accepts orders
 * over HTTP, and {@link OrderListener} confirms them.
 *
 * <pre>
 * mvn -q package
 * java -jar target/order-service.jar --rocketmq.name-server=127.0.0.1:9876
 * curl -H 'Content-Type: application/json' -d '{"price":9.99}' http://127.0.0.1:8090/orders
 * </pre>
 */
@SpringBootApplication
@ConfigurationPropertiesScan
@EnableScheduling
public class OrderService {
    public static void main(String[] args) {
        SpringApplication.run(OrderService.class, args);
    }
}
