# Three servers with queen under CloudNativePG: see "CloudNativePG" in docs/reference/platforms.md. Replace REGISTRY.
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: shop
spec:
  instances: 3
  imageName: ghcr.io/cloudnative-pg/postgresql:18-minimal-trixie
  storage:
    size: 10Gi
  bootstrap:
    initdb: { database: shop, owner: shop, encoding: UTF8 }
  postgresql:
    extensions:
      - name: queen
        image:
          reference: REGISTRY/queen-files:0.10.0-pg18
    shared_preload_libraries: [queen]
    # These end the transactions of a pod whose node has vanished.
    parameters: { tcp_keepalives_idle: "30", tcp_keepalives_interval: "10", tcp_keepalives_count: "3" }
    # Without a synchronous standby, a failover can lose confirmed pushes and acks.
    synchronous: { method: any, number: 1 }
  managed:
    roles:
      # The operator can grant these roles once the extension exists. The owner runs the migrations.
      - { name: shop, login: true, inRoles: [queen_admin] }
      # The application's login. Create its secret, and let a migration allow its queues with queen.grant.
      - { name: shop_service, login: true, inRoles: [queen_service], passwordSecret: { name: shop-service } }
---
apiVersion: postgresql.cnpg.io/v1
kind: Database
metadata:
  name: shop
spec:
  cluster: { name: shop }
  name: shop
  owner: shop
  extensions:
    - { name: queen, version: "0.10.0" }
