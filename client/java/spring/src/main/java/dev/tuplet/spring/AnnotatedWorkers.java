package dev.tuplet.spring;

import dev.tuplet.Claim;
import dev.tuplet.Template;
import dev.tuplet.Tuple;
import dev.tuplet.TupletClient;
import dev.tuplet.Worker;
import dev.tuplet.WorkerOptions;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.SmartLifecycle;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;
import org.springframework.util.ReflectionUtils;

/**
 * Starts a worker for each method with {@link TupletWorker}, and stops them before any bean is
 * destroyed.
 */
final class AnnotatedWorkers implements SmartLifecycle {
  private final ConfigurableListableBeanFactory beans;
  private final TupletClient client;
  private final String defaultSpace;
  private final Map<String, Worker> workers = new ConcurrentHashMap<>();
  private final Executor stopping = task -> new Thread(task, "tuplet-stop").start();
  private volatile boolean isRunning;

  AnnotatedWorkers(
      ConfigurableListableBeanFactory beans, TupletClient client, String defaultSpace) {
    this.beans = beans;
    this.client = client;
    this.defaultSpace = defaultSpace;
  }

  @Override
  public void start() {
    // No worker starts if one method is invalid.
    var starts = new LinkedHashMap<String, Supplier<Worker>>();
    for (var name : beans.getBeanNamesForType(Object.class)) {
      var type =
          ScopedProxyUtils.isScopedTarget(name)
              ? null
              : AutoProxyUtils.determineTargetClass(beans, name);
      if (type == null || type.getName().startsWith("org.springframework.")) continue;
      MethodIntrospector.selectMethods(
              type,
              (MethodIntrospector.MetadataLookup<TupletWorker>)
                  method -> AnnotatedElementUtils.findMergedAnnotation(method, TupletWorker.class))
          .forEach(
              (method, annotation) ->
                  starts.put(
                      name + ": " + method, prepare(beans.getBean(name), method, annotation)));
    }
    starts.forEach((name, start) -> workers.put(name, start.get()));
    isRunning = true;
  }

  @Override
  public void stop() {
    isRunning = false;
    // A worker must not get new jobs while another one drains.
    workers.values().forEach(worker -> stopping.execute(worker::close));
    workers.values().forEach(Worker::close);
  }

  /** Spring waits for the handlers until spring.lifecycle.timeout-per-shutdown-phase. */
  @Override
  public void stop(Runnable done) {
    CompletableFuture.runAsync(this::stop, stopping).thenRun(done);
  }

  @Override
  public boolean isRunning() {
    return isRunning;
  }

  /** The workers that could not continue. */
  List<String> stopped() {
    return workers.keySet().stream()
        .filter(name -> isRunning && !workers.get(name).isRunning())
        .sorted()
        .toList();
  }

  private Supplier<Worker> prepare(Object bean, Method method, TupletWorker annotation) {
    var parameter =
        method.getParameterCount() == 1
            ? ResolvableType.forMethodParameter(method, 0)
            : ResolvableType.NONE;
    boolean wantsClaim = parameter.toClass() == Claim.class;
    var type = (wantsClaim ? parameter.getGeneric(0) : parameter).toClass();
    // A Tuple would match all tuples of the space.
    if (!type.isRecord() || type == Tuple.class)
      throw new IllegalStateException(
          method + " needs one parameter: a record of your own, or a Claim of one");
    var returned = ResolvableType.forMethodReturnType(method);
    var result =
        (List.class.isAssignableFrom(returned.toClass())
                ? returned.as(List.class).getGeneric(0)
                : returned)
            .toClass();
    // The job would be completed before its work is done.
    boolean isAsync =
        AnnotatedElementUtils.hasAnnotation(method, Async.class)
            || AnnotatedElementUtils.hasAnnotation(method.getDeclaringClass(), Async.class);
    if (isAsync || result != void.class && !Record.class.isAssignableFrom(result))
      throw new IllegalStateException(
          method
              + " must do its work before it returns, and return void, a record or a List of"
              + " records");

    var options = options(method, annotation);
    var space =
        client.space(annotation.space().isEmpty() ? defaultSpace : resolve(annotation.space()));
    // The call passes through the bean's proxy, so a database transaction commits before the claim
    // is completed.
    var invocable = AopUtils.selectInvocableMethod(method, bean.getClass());
    ReflectionUtils.makeAccessible(invocable);
    var template = Template.of(type.asSubclass(Record.class));
    return () ->
        space.worker(
            template,
            options,
            claim -> {
              try {
                var results = invocable.invoke(bean, wantsClaim ? claim : claim.tuple());
                if (results instanceof List<?> list)
                  return list.stream().map(Record.class::cast).toList();
                return results == null ? List.of() : List.of((Record) results);
              } catch (InvocationTargetException thrown) {
                // A wait leaves the handler with an Error.
                if (thrown.getCause() instanceof Error error) throw error;
                throw thrown.getCause() instanceof Exception cause ? cause : thrown;
              }
            });
  }

  private WorkerOptions options(Method method, TupletWorker annotation) {
    // These threads are no daemons, so that an application without a web server keeps running.
    var threads = new CustomizableThreadFactory("tuplet-" + method.getName() + "-");
    var options = WorkerOptions.defaults().threads(threads);
    var timeout = resolve(annotation.claimTimeout());
    if (!timeout.isEmpty()) options = options.claimTimeout(DurationStyle.detectAndParse(timeout));
    var errors = resolve(annotation.maxErrors());
    if (!errors.isEmpty()) options = options.maxErrors(Integer.parseInt(errors));
    return options.concurrency(Integer.parseInt(resolve(annotation.concurrency())));
  }

  private String resolve(String text) {
    return beans.resolveEmbeddedValue(text);
  }
}
