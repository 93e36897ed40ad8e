package dev.tuplet;

import java.util.List;

/**
 * A page of matching tuples: see {@link Space#readPage}.
 *
 * @param <T> the type of the tuples
 * @param tuples the matches on this page
 * @param cursor fetches the next page, which can be empty. Null: no more tuples match
 */
public record Page<T extends Record>(List<T> tuples, String cursor) {}
