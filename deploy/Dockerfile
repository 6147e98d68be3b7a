# From the root of the repository: docker build -f deploy/Dockerfile -t quorate:0.4.0 .
FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo install --locked --path cli --root /out && strip /out/bin/quorate

FROM debian:bookworm-slim
COPY --from=build /out/bin/quorate /usr/local/bin/quorate
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/quorate/
# Without TLS, the node and `docker exec` share a secret that is kept in the user's home.
RUN echo quorate:x:10001:10001::/var/lib/quorate:/usr/sbin/nologin >> /etc/passwd
# Docker gives a new volume the owner of the folder that it covers.
RUN install -d -o 10001 -g 10001 /var/lib/quorate /etc/quorate/certs
USER 10001:10001
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
EXPOSE 7000 9464
ENTRYPOINT ["quorate"]
CMD ["serve"]
