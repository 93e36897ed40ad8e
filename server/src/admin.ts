/** `tuplet/admin`: the types of `client.admin`, and `createToken`. */
export * from '@tuplet/client/admin';
