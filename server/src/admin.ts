/** `tuplet/admin`: the same as `@tuplet/client/admin`, for programs that depend only on `tuplet`. */
export * from '@tuplet/client/admin';
