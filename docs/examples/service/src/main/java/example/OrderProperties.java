package example;

import java.time.Duration;

import org.springframework.boot.context.properties.ConfigurationProperties;

/** The settings of the listener, which application.properties explains. */
@ConfigurationProperties("orders")
public record OrderProperties(
    int threads, Duration delay, int maxRetries, int dropEvery, int failPercent) {}
