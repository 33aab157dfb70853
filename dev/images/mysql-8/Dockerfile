# MySQL 8.0 or 8.4 with the paths, user and start of the official mysql image. Like that image it has no USER.
FROM scratch
COPY rootfs/ /
COPY my.cnf /etc/my.cnf
COPY docker-entrypoint.sh /usr/local/bin/
# COPY gives everything to root.
RUN ["/usr/bin/chown", "999:999", "/var/lib/mysql", "/var/lib/mysql-files", "/run/mysqld"]
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
VOLUME /var/lib/mysql
EXPOSE 3306 33060
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["mysqld"]
