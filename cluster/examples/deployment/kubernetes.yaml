apiVersion: v1
kind: ConfigMap
metadata: { name: shop-ids }
data: { shop-0: "1", shop-1: "2", shop-2: "3" }
---
apiVersion: v1
kind: Service
metadata: { name: shop }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: shop }
  ports: [{ name: members, port: 7001 }, { name: metrics, port: 9464 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: shop }
spec: { maxUnavailable: 1, selector: { matchLabels: { app: shop } } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: shop }
spec:
  serviceName: shop
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: shop } }
  template:
    metadata: { labels: { app: shop } }
    spec:
      containers:
        - name: member
          image: shop:1 # your application
          command: [sh, -c, "export MEMBER_ID=`cat /ids/$POD`; exec node service.ts"]
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: ADDRESS, value: "$(POD).shop:7001" }
            - { name: LISTEN, value: "0.0.0.0:7001" }
            - name: FOUNDERS
              value: '{"1":"shop-0.shop:7001","2":"shop-1.shop:7001","3":"shop-2.shop:7001"}'
            - { name: STATE_DIRECTORY, value: /data/store }
            - { name: TLS_DIRECTORY, value: /tls }
            - { name: METRICS_HOST, value: 0.0.0.0 }
            - { name: METRICS_PORT, value: "9464" }
          ports: [{ name: metrics, containerPort: 9464 }]
          readinessProbe:
            httpGet: { path: /ready, port: metrics }
            timeoutSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: ids, mountPath: /ids }
            - { name: tls, mountPath: /tls }
      volumes:
        - { name: ids, configMap: { name: shop-ids } }
        - { name: tls, secret: { secretName: shop-tls } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
