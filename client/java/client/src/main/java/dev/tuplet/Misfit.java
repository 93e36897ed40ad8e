package dev.tuplet;

import java.util.AbstractList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/**
 * Stands in a listing or an event for a tuple that does not fit its record, so that only the use of
 * this one fails.
 *
 * @param wasUsed whether the program has got the error, and with it the tuple
 */
record Misfit(Tuple tuple, IllegalArgumentException why, AtomicBoolean wasUsed) {
  /** Returns a misfit in the guise of a T. Pass it only to code that calls {@link #use}. */
  @SuppressWarnings("unchecked")
  static <T extends Record> T decode(Template<T> template, dev.tuplet.v1.Tuple tuple) {
    try {
      return template.decode(tuple);
    } catch (IllegalArgumentException why) {
      return (T) new Misfit(Values.decodeTuple(tuple, Tuple.class), why, new AtomicBoolean());
    }
  }

  /** Returns its argument, unless that is a misfit. */
  static <T> T use(T tuple) {
    if (!(tuple instanceof Misfit misfit)) return tuple;
    misfit.wasUsed.set(true);
    throw misfit.error();
  }

  /** A list in which only the misfits throw. */
  static <T> List<T> listing(List<T> tuples) {
    return tuples.stream().anyMatch(Misfit.class::isInstance) ? listing(tuples, t -> t) : tuples;
  }

  static <T, E> List<E> listing(List<T> tuples, Function<T, E> wrap) {
    return new AbstractList<>() {
      @Override
      public E get(int at) {
        return wrap.apply(use(tuples.get(at)));
      }

      @Override
      public int size() {
        return tuples.size();
      }

      /** Continues after a misfit. */
      @Override
      public Iterator<E> iterator() {
        var all = tuples.iterator();
        return new Iterator<>() {
          @Override
          public boolean hasNext() {
            return all.hasNext();
          }

          @Override
          public E next() {
            return wrap.apply(use(all.next()));
          }
        };
      }

      @Override
      public String toString() {
        return tuples.stream()
            .map(t -> t instanceof Misfit ? t : wrap.apply(t))
            .toList()
            .toString();
      }
    };
  }

  TupletException error() {
    var fix = "Correct the tuple with put or update, or use a template without a class.";
    var error = TupletException.mismatch(why.getMessage(), fix).about(tuple);
    error.initCause(why);
    return error;
  }

  @Override
  public String toString() {
    return "<" + why.getMessage() + ">";
  }
}
