package dev.tuplet;

import java.util.Optional;

/**
 * What a space has for a key: see {@link Space#getWithRevision}.
 *
 * @param <T> the type of the tuple
 * @param tuple the tuple, if there is one
 * @param revision changes with each change or claim of the tuple. 0: there is none
 */
public record Stored<T extends Record>(Optional<T> tuple, long revision) {}
