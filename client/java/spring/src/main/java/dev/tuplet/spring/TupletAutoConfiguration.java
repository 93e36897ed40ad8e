package dev.tuplet.spring;

import dev.tuplet.Space;
import dev.tuplet.TupletClient;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/**
 * Provides a {@link TupletClient} and a {@link Space} unless the application has its own, runs
 * methods with {@link TupletWorker}, and reports their health to the actuator.
 */
@AutoConfiguration
@EnableConfigurationProperties(TupletProperties.class)
public class TupletAutoConfiguration {
  @Bean
  @ConditionalOnMissingBean
  TupletClient tupletClient(TupletProperties properties) {
    return properties.build();
  }

  @Bean
  @ConditionalOnMissingBean
  Space tupletSpace(TupletClient client, TupletProperties properties) {
    return client.space(properties.space());
  }

  @Bean
  AnnotatedWorkers tupletWorkers(
      ConfigurableListableBeanFactory beans, TupletClient client, TupletProperties properties) {
    return new AnnotatedWorkers(beans, client, properties.space());
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(HealthIndicator.class)
  static class HealthConfiguration {
    @Bean
    @ConditionalOnEnabledHealthIndicator("tuplet")
    @ConditionalOnMissingBean(name = "tupletHealthIndicator")
    HealthIndicator tupletHealthIndicator(TupletClient client, AnnotatedWorkers workers) {
      return () -> {
        boolean isConnected = client.isHealthy();
        var stopped = workers.stopped();
        var health = isConnected && stopped.isEmpty() ? Health.up() : Health.down();
        return health
            .withDetail("connected", isConnected)
            .withDetail("stoppedWorkers", stopped)
            .build();
      };
    }
  }
}
