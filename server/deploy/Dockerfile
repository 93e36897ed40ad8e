# Builds the server and its command line. In the top folder of the repository:
#
#     docker build -f server/deploy/Dockerfile -t tuplet .
#     docker run -d --name tuplet -e TUPLET_INSECURE=true -p 127.0.0.1:7447:7447 -v tuplet:/data tuplet
#     docker exec tuplet tuplet write hello
#
# The container needs no writable file system except /data.
ARG NODE_IMAGE=node:26-bookworm-slim

FROM ${NODE_IMAGE} AS build
# To show it in `tuplet --version`, add: --build-arg COMMIT=$(git rev-parse HEAD)
ARG COMMIT=
WORKDIR /source
COPY . .
# The same package that is published, with the binaries of koffi that the lock file names.
RUN npm ci && COMMIT=$COMMIT npm run packages && cp -r build/packages/server /tuplet \
  && mkdir /tuplet/node_modules && cp -r node_modules/@koromix /tuplet/node_modules \
  && chmod +x /tuplet/lib/main.mjs

FROM ${NODE_IMAGE}
COPY --from=build /tuplet /opt/tuplet
RUN ln -s /opt/tuplet/lib/main.mjs /usr/local/bin/tuplet \
  && mkdir /data && chown 1000:1000 /data
# Options of `tuplet serve`. More of them can be set in the same way. The server does not start without
# certificates and access control, or TUPLET_INSECURE=true.
ENV NODE_ENV=production TUPLET_DATA=/data TUPLET_LISTEN=0.0.0.0:7447 TUPLET_LISTEN_HTTP=0.0.0.0:7449
# The user `node`. Kubernetes needs the number to see that it is not root.
USER 1000:1000
VOLUME /data
EXPOSE 7447 7448 7449
# A container is healthy when clients can use the server. The server runs as process 1: it stops on
# SIGTERM and leaves no child processes.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:7449/readyz').then((a) => process.exit(a.ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["tuplet"]
CMD ["serve"]
