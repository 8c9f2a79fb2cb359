package example;

import java.math.BigDecimal;
import java.util.Map;
import java.util.UUID;

import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.apache.rocketmq.spring.support.RocketMQHeaders;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** Responds as soon as the broker has the order, so a caller cannot see a backlog behind it. */
@RestController
public class OrderController {
    public record Cart(BigDecimal price) {}

    private final RocketMQTemplate rocketMQ;

    public OrderController(RocketMQTemplate rocketMQ) {
        this.rocketMQ = rocketMQ;
    }

    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.ACCEPTED)
    public Order placeOrder(@RequestBody Cart cart) {
        Order order = new Order("order-" + UUID.randomUUID(), cart.price());
        rocketMQ.convertAndSend("orders", order, Map.of(RocketMQHeaders.KEYS, order.id()));
        return order;
    }
}
