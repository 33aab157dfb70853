# One hook for each chat service. Each Secret has the webhook's whole URL in the key url. All but Slack refuse a message
# with status 200, so expect checks the body. Baton does not sign messages: protect a DingTalk or Feishu robot with the
# keyword Baton, or with an address list.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata: { name: orders }
spec:
  servers: [{ host: 192.0.2.21 }]
  credentials: { secretName: topology }
  hooks:
    - name: slack
      events: [PostFailover, PostUnsuccessfulFailover]
      retries: 3
      http:
        secretName: slack
        url: $(secret.url)
        body: '{"text": "Baton $(BATON_CLUSTER_NAME): $(BATON_PHASE) $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}'
        expect: '^ok'
    - name: dingtalk
      events: [PostFailover, PostUnsuccessfulFailover]
      retries: 3
      http:
        secretName: dingtalk
        url: $(secret.url)
        body: '{"msgtype": "text", "text": {"content": "Baton $(BATON_CLUSTER_NAME): $(BATON_PHASE) $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}}'
        expect: '"errcode":\s*0\b'
    - name: wecom
      events: [PostFailover, PostUnsuccessfulFailover]
      retries: 3
      http:
        secretName: wecom
        url: $(secret.url)
        body: '{"msgtype": "text", "text": {"content": "Baton $(BATON_CLUSTER_NAME): $(BATON_PHASE) $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}}'
        expect: '"errcode":\s*0\b'
    - name: feishu
      events: [PostFailover, PostUnsuccessfulFailover]
      retries: 3
      http:
        secretName: feishu
        url: $(secret.url)
        body: '{"msg_type": "text", "content": {"text": "Baton $(BATON_CLUSTER_NAME): $(BATON_PHASE) $(BATON_NEW_PRIMARY) $(BATON_MESSAGE)"}}'
        expect: '"code":\s*0\b'
