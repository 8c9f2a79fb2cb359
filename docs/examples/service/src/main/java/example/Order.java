package example;

import java.math.BigDecimal;
import java.util.Objects;

/** The body of a message in the topic "orders", such as {"id":"order-1","price":9.99}. */
public record Order(String id, BigDecimal price) {
    public Order {
        Objects.requireNonNull(id, "an order needs an id");
    }
}
