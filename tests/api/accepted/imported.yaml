# What `baton import` makes of the files in tests/import.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: cart
spec:
  credentials:
    secretName: shop-mysql
  discovery:
    from: ReplicaHosts
    ignore:
    - ^etl-
    - "[.]archive[.]example[.]com:3306$"
  failover:
    blockPeriod: 30m
    intermediate: Automatic
    mode: DetectOnly
    stalledPrimary: DetectOnly
  hooks:
  - events:
    - OnFailureDetection
    job:
      command:
      - bash
      - -c
      - >-
        logger -t mysql ''"${ORC_FAILURE_TYPE}"' at '"${ORC_FAILURE_CLUSTER}"',
        '"${ORC_COUNT_REPLICAS}"' replicas'
      image: registry.example/scripts:1
    name: on-failure-detection-1
  - events:
    - PreSwitchover
    job:
      command:
      - bash
      - -c
      - >-
        /scripts/announce --cluster "${ORC_FAILURE_CLUSTER_ALIAS}" --to
        "${ORC_SUCCESSOR_HOST}"
      image: registry.example/scripts:1
    name: pre-switchover-1
    wait: false
  - events:
    - PreFailover
    - PreSwitchover
    failurePolicy: Abort
    job:
      command:
      - bash
      - -c
      - /scripts/may-fail-over "${ORC_FAILURE_CLUSTER_ALIAS}"
      image: registry.example/scripts:1
    name: pre-failover-1
    prestart: true
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - |-
        set -- "$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT" "$ORC_FAILED_HOST:$ORC_FAILED_PORT"
        export ORC_SUCCESSOR_HOST="$1" ORC_FAILED_HOST="$2"
        /scripts/swapped $1 $2
      image: registry.example/scripts:1
    name: post-take-master-1
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - >-
        /scripts/move-name "${ORC_FAILURE_CLUSTER_DOMAIN}"
        "${ORC_SUCCESSOR_HOST}":"${ORC_SUCCESSOR_PORT}"
      image: registry.example/scripts:1
    name: post-primary-failover-1
  - events:
    - PostFailover
    job:
      command:
      - bash
      - -c
      - ssh monitor 'reload '"${ORC_FAILURE_CLUSTER_ALIAS}"''
      image: registry.example/scripts:1
    name: post-failover-1
  port: 3307
  promotion:
    lagQuery: SELECT TIMESTAMPDIFF(SECOND, beat, NOW()) FROM platform.heartbeat
    maxLag: 5m
    rules:
    - match:
        hostPattern: ^backup-
      rule: MustNot
    - match:
        hostPattern: -(report|stage)[.]
      rule: MustNot
    within: Zone
  queries:
    clusterName: SELECT name FROM platform.cluster
    domain: SELECT write_name FROM platform.cluster
    promotionRule: SELECT promotion FROM platform.server WHERE host = @@report_host
    serverAlias: SELECT @@report_host
  servers:
  - host: cart-1
    port: 3307
  - host: cart-2
    port: 3307
  tls:
    caSecretName: baton-mysql-ca
    mode: VerifyIdentity
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: pay-eu
spec:
  clusterName: Pay_EU
  credentials:
    secretName: shop-mysql
  discovery:
    from: ReplicaHosts
    ignore:
    - ^etl-
    - "[.]archive[.]example[.]com:3306$"
  failover:
    blockPeriod: 30m
    intermediate: Automatic
    mode: DetectOnly
    stalledPrimary: DetectOnly
  hooks:
  - events:
    - OnFailureDetection
    job:
      command:
      - bash
      - -c
      - >-
        logger -t mysql ''"${ORC_FAILURE_TYPE}"' at '"${ORC_FAILURE_CLUSTER}"',
        '"${ORC_COUNT_REPLICAS}"' replicas'
      image: registry.example/scripts:1
    name: on-failure-detection-1
  - events:
    - PreSwitchover
    job:
      command:
      - bash
      - -c
      - >-
        /scripts/announce --cluster "${ORC_FAILURE_CLUSTER_ALIAS}" --to
        "${ORC_SUCCESSOR_HOST}"
      image: registry.example/scripts:1
    name: pre-switchover-1
    wait: false
  - events:
    - PreFailover
    - PreSwitchover
    failurePolicy: Abort
    job:
      command:
      - bash
      - -c
      - /scripts/may-fail-over "${ORC_FAILURE_CLUSTER_ALIAS}"
      image: registry.example/scripts:1
    name: pre-failover-1
    prestart: true
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - |-
        set -- "$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT" "$ORC_FAILED_HOST:$ORC_FAILED_PORT"
        export ORC_SUCCESSOR_HOST="$1" ORC_FAILED_HOST="$2"
        /scripts/swapped $1 $2
      image: registry.example/scripts:1
    name: post-take-master-1
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - >-
        /scripts/move-name "${ORC_FAILURE_CLUSTER_DOMAIN}"
        "${ORC_SUCCESSOR_HOST}":"${ORC_SUCCESSOR_PORT}"
      image: registry.example/scripts:1
    name: post-primary-failover-1
  - events:
    - PostFailover
    job:
      command:
      - bash
      - -c
      - ssh monitor 'reload '"${ORC_FAILURE_CLUSTER_ALIAS}"''
      image: registry.example/scripts:1
    name: post-failover-1
  promotion:
    lagQuery: SELECT TIMESTAMPDIFF(SECOND, beat, NOW()) FROM platform.heartbeat
    maxLag: 5m
    rules:
    - match:
        hostPattern: ^backup-
      rule: MustNot
    - match:
        hostPattern: -(report|stage)[.]
      rule: MustNot
    within: Zone
  queries:
    clusterName: SELECT name FROM platform.cluster
    domain: SELECT write_name FROM platform.cluster
    promotionRule: SELECT promotion FROM platform.server WHERE host = @@report_host
    serverAlias: SELECT @@report_host
  servers:
  - host: "10.0.1.1"
  - host: "10.0.1.2"
  tls:
    caSecretName: baton-mysql-ca
    mode: VerifyIdentity
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-mysql
  discovery:
    from: ReplicaHosts
    ignore:
    - ^etl-
    - "[.]archive[.]example[.]com:3306$"
  failover:
    blockPeriod: 30m
    intermediate: Automatic
    mode: Automatic
    readOnlyPrimary: Automatic
    stalledPrimary: DetectOnly
  hooks:
  - events:
    - OnFailureDetection
    job:
      command:
      - bash
      - -c
      - >-
        logger -t mysql ''"${ORC_FAILURE_TYPE}"' at '"${ORC_FAILURE_CLUSTER}"',
        '"${ORC_COUNT_REPLICAS}"' replicas'
      image: registry.example/scripts:1
    name: on-failure-detection-1
  - events:
    - PreSwitchover
    job:
      command:
      - bash
      - -c
      - >-
        /scripts/announce --cluster "${ORC_FAILURE_CLUSTER_ALIAS}" --to
        "${ORC_SUCCESSOR_HOST}"
      image: registry.example/scripts:1
    name: pre-switchover-1
    wait: false
  - events:
    - PreFailover
    - PreSwitchover
    failurePolicy: Abort
    job:
      command:
      - bash
      - -c
      - /scripts/may-fail-over "${ORC_FAILURE_CLUSTER_ALIAS}"
      image: registry.example/scripts:1
    name: pre-failover-1
    prestart: true
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - |-
        set -- "$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT" "$ORC_FAILED_HOST:$ORC_FAILED_PORT"
        export ORC_SUCCESSOR_HOST="$1" ORC_FAILED_HOST="$2"
        /scripts/swapped $1 $2
      image: registry.example/scripts:1
    name: post-take-master-1
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - >-
        /scripts/move-name "${ORC_FAILURE_CLUSTER_DOMAIN}"
        "${ORC_SUCCESSOR_HOST}":"${ORC_SUCCESSOR_PORT}"
      image: registry.example/scripts:1
    name: post-primary-failover-1
  - events:
    - PostFailover
    job:
      command:
      - bash
      - -c
      - ssh monitor 'reload '"${ORC_FAILURE_CLUSTER_ALIAS}"''
      image: registry.example/scripts:1
    name: post-failover-1
  promotion:
    lagQuery: SELECT TIMESTAMPDIFF(SECOND, beat, NOW()) FROM platform.heartbeat
    maxLag: 5m
    rules:
    - match:
        hostPattern: ^backup-
      rule: MustNot
    - match:
        hostPattern: -(report|stage)[.]
      rule: MustNot
    within: Zone
  queries:
    clusterName: SELECT name FROM platform.cluster
    domain: SELECT write_name FROM platform.cluster
    promotionRule: SELECT promotion FROM platform.server WHERE host = @@report_host
    serverAlias: SELECT @@report_host
  servers:
  - host: db-shop-1.fra1.example.com
    zone: fra1
  - host: db-shop-2.fra1.example.com
    zone: fra1
  - host: db-shop-report.ams1.example.com
    zone: ams1
  tls:
    caSecretName: baton-mysql-ca
    mode: VerifyIdentity
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: imported
spec:
  source:
    seeds:
    - host: "10.0.0.1"
      name: tls
  template:
    credentials:
      secretName: shop-mysql
    failover:
      intermediate: DetectOnly
      mode: Automatic
      stalledPrimary: DetectOnly
    hooks:
    - events:
      - PostFailover
      job:
        command:
        - sh
        - -c
        - /scripts/after "${ORC_FAILED_HOST}"
        image: registry.example/scripts:1
      name: post-failover-1
    promotion:
      lagQuery: SELECT lag FROM platform.lag
      relayLog: Refuse
      within: Region
    tls:
      caSecretName: baton-mysql-ca
      clientSecretName: baton-mysql-client
      mode: VerifyIdentity
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: app1
spec:
  credentials:
    secretName: shop-mysql
  detection:
    writeCanary: "On"
  failover:
    intermediate: DetectOnly
    mode: Automatic
    stalledPrimary: DetectOnly
  hooks:
  - events:
    - PreFailover
    failurePolicy: Abort
    job:
      command:
      - bash
      - -c
      - |-
        [ -z "$ORC_COMMAND" ] && [ "$ORC_INSTANCE_TYPE" != intermediate-master ] || exit 0
        case "$ORC_FAILED_HOST:$ORC_FAILED_PORT" in
          10.0.0.1:3306) old=(--host=db-1.example --ssh_user=root) ;;
          10.0.0.2:3306) old=(--host=db-2.example --ssh_user=root) ;;
          *) old=(--host="$ORC_FAILED_HOST" --ssh_user=root) ;;
        esac
        /usr/local/bin/power_manager --command=stop --ip="$ORC_FAILED_HOST" --port="$ORC_FAILED_PORT" "${old[@]}"
        code=$?; [ $code = 10 ] || exit $code
      image: registry.example/scripts:1
    name: shutdown
    prestart: true
  - events:
    - PostPrimaryFailover
    job:
      command:
      - bash
      - -c
      - |-
        [ -z "$BATON_SWITCHOVER" ] && [ "$ORC_INSTANCE_TYPE" != intermediate-master ] || exit 0
        case "$ORC_FAILED_HOST:$ORC_FAILED_PORT" in
          10.0.0.1:3306) old=(--orig_master_host=db-1.example) ;;
          10.0.0.2:3306) old=(--orig_master_host=db-2.example) ;;
          *) old=(--orig_master_host="$ORC_FAILED_HOST") ;;
        esac
        case "$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT" in
          10.0.0.1:3306) new=(--new_master_host=db-1.example --ssh_user=root) ;;
          10.0.0.2:3306) new=(--new_master_host=db-2.example --ssh_user=root) ;;
          *) new=(--new_master_host="$ORC_SUCCESSOR_HOST" --ssh_user=root) ;;
        esac
        /usr/local/bin/master_ip_failover --command=start --orig_master_ip="$ORC_FAILED_HOST" --orig_master_port="$ORC_FAILED_PORT" "${old[@]}" --new_master_ip="$ORC_SUCCESSOR_HOST" --new_master_port="$ORC_SUCCESSOR_PORT" "${new[@]}" --new_master_user="$MHA_USER" --new_master_password="$MHA_PASSWORD"
        code=$?; [ $code = 10 ] || exit $code
      env:
      - name: MHA_USER
        valueFrom:
          secretKeyRef:
            key: username
            name: shop-mysql
      - name: MHA_PASSWORD
        valueFrom:
          secretKeyRef:
            key: password
            name: shop-mysql
      image: registry.example/scripts:1
    name: master-ip-failover
  - events:
    - PostSwitchover
    job:
      command:
      - bash
      - -c
      - |-
        case "$ORC_FAILED_HOST:$ORC_FAILED_PORT" in
          10.0.0.1:3306) old=(--orig_master_host=db-1.example --orig_master_ssh_user=root) ;;
          10.0.0.2:3306) old=(--orig_master_host=db-2.example --orig_master_ssh_user=root) ;;
          *) old=(--orig_master_host="$ORC_FAILED_HOST" --orig_master_ssh_user=root) ;;
        esac
        case "$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT" in
          10.0.0.1:3306) new=(--new_master_host=db-1.example --new_master_ssh_user=root) ;;
          10.0.0.2:3306) new=(--new_master_host=db-2.example --new_master_ssh_user=root) ;;
          *) new=(--new_master_host="$ORC_SUCCESSOR_HOST" --new_master_ssh_user=root) ;;
        esac
        /usr/local/bin/master_ip_online_change --command=start --orig_master_ip="$ORC_FAILED_HOST" --orig_master_port="$ORC_FAILED_PORT" "${old[@]}" --orig_master_user="$MHA_USER" --orig_master_password="$MHA_PASSWORD" --new_master_ip="$ORC_SUCCESSOR_HOST" --new_master_port="$ORC_SUCCESSOR_PORT" "${new[@]}" --new_master_user="$MHA_USER" --new_master_password="$MHA_PASSWORD" --orig_master_is_new_slave
        code=$?; [ $code = 10 ] || exit $code
      env:
      - name: MHA_USER
        valueFrom:
          secretKeyRef:
            key: username
            name: shop-mysql
      - name: MHA_PASSWORD
        valueFrom:
          secretKeyRef:
            key: password
            name: shop-mysql
      image: registry.example/scripts:1
    name: master-ip-online-change
  - events:
    - PostFailover
    - PostUnsuccessfulFailover
    job:
      command:
      - bash
      - -c
      - |-
        BATON_MESSAGE=$(printf %s "$BATON_MESSAGE" | LC_ALL=C tr -c 'A-Za-z0-9\200-\377.,:/@+_-' ' ')
        BATON_LOG=$(printf %s "$BATON_LOG" | LC_ALL=C tr -c 'A-Za-z0-9\200-\377.,:/@+_-' ' ')
        [ -z "$BATON_SWITCHOVER" ] && [ "$ORC_INSTANCE_TYPE" != intermediate-master ] || exit 0
        replicas=
        for replica in ${ORC_REPLICA_HOSTS//,/ }; do
          [[ ",$ORC_LOST_REPLICAS,$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT," = *",$replica,"* ]] || replicas+=,${replica%:*}
        done
        case "$ORC_FAILED_HOST:$ORC_FAILED_PORT" in
          10.0.0.1:3306) old=(--orig_master_host=db-1.example) ;;
          10.0.0.2:3306) old=(--orig_master_host=db-2.example) ;;
          *) old=(--orig_master_host="$ORC_FAILED_HOST") ;;
        esac
        case "$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT" in
          10.0.0.1:3306) new=(--new_master_host=db-1.example) ;;
          10.0.0.2:3306) new=(--new_master_host=db-2.example) ;;
          *) new=(--new_master_host="$ORC_SUCCESSOR_HOST") ;;
        esac
        [ -z "$ORC_SUCCESSOR_HOST" ] || promoted=("${new[@]}" --new_slave_hosts="${replicas#,}")
        /usr/local/bin/send_report "${old[@]}" "${promoted[@]}" --conf=app1.cnf --subject="$BATON_CLUSTER_NAME: failover of $ORC_FAILED_HOST: $BATON_PHASE" --body="$BATON_MESSAGE $BATON_LOG"
      image: registry.example/scripts:1
    name: report
  servers:
  - host: "10.0.0.1"
    promotion: Prefer
  - host: "10.0.0.2"
    promotion: Prefer
  - host: "10.0.0.3"
    promotion: MustNot
