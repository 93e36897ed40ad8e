package dev.tuplet;

import java.util.List;

/**
 * Some of the tuples that match: see {@link Space#readPage}.
 *
 * @param <T> the type of the tuples
 * @param tuples the matches on this page
 * @param cursor continues with the next page, which can be empty. Null: no more tuples match
 */
public record Page<T extends Record>(List<T> tuples, String cursor) {}
