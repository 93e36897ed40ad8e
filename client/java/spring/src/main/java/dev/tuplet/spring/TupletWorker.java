package dev.tuplet.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Runs a method of a bean as the {@link dev.tuplet.Handler} of a worker.
 *
 * <p>Its parameter is a record, such as {@code Order}, or a {@code Claim<Order>}. The worker gets
 * all tuples of this record. The method returns nothing, a record, or a list of records. One atomic
 * commit writes them and removes the claimed tuple. If the method throws, the tuple is retried.
 *
 * <p>All attributes can contain placeholders, such as <code>${shop.workers}</code>.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface TupletWorker {
  /** Returns the name of the space. Default: the property {@code tuplet.space}. */
  String space() default "";

  /** Returns how many calls of the method can run at the same time. */
  String concurrency() default "1";

  /** Returns how long a call of the method can take, such as {@code 5m}. Default: no limit. */
  String claimTimeout() default "";

  /** Returns how many errors make a tuple dead. 0: no limit. Default: the space's limit. */
  String maxErrors() default "";
}
