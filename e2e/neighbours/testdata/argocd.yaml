# The least that Argo CD needs to sync an application. Its programs are real. Its package has no manifests, so
# these CRDs have no schemas.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: applications.argoproj.io}
spec:
  group: argoproj.io
  scope: Namespaced
  names: {kind: Application, plural: applications}
  versions: [{name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: appprojects.argoproj.io}
spec:
  group: argoproj.io
  scope: Namespaced
  names: {kind: AppProject, plural: appprojects}
  versions: [{name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: argocd}}
---
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata: {name: default, namespace: argocd}
spec:
  sourceRepos: ["*"]
  destinations: [{server: "*", namespace: "*"}]
  clusterResourceWhitelist: [{group: "*", kind: "*"}]
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: argocd-cm, namespace: argocd, labels: {app.kubernetes.io/part-of: argocd}}}
---
apiVersion: v1
kind: Secret
metadata: {name: argocd-secret, namespace: argocd, labels: {app.kubernetes.io/part-of: argocd}}
stringData: {server.secretkey: unused without the API server}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: argocd}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: argocd}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: argocd, namespace: argocd}
spec:
  selector: {matchLabels: {app: argocd}}
  template:
    metadata: {labels: {app: argocd}}
    spec:
      nodeSelector: {node-role.kubernetes.io/control-plane: ""}
      tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      volumes: [{name: repository, hostPath: {path: /var/local/repository}}]
      containers:
        - name: redis
          image: holdfast-argocd
          imagePullPolicy: Never
          command: [redis-server, --bind, 127.0.0.1, --save, ""]
        - name: repository
          image: holdfast-argocd
          imagePullPolicy: Never
          command: [argocd, --redis=127.0.0.1:6379, --address=127.0.0.1]
          env: [{name: ARGOCD_BINARY_NAME, value: argocd-repo-server}, {name: ARGOCD_GPG_ENABLED, value: "false"}]
          volumeMounts: [{name: repository, mountPath: /repository}]
        - name: controller
          image: holdfast-argocd
          imagePullPolicy: Never
          command: [argocd, --redis=127.0.0.1:6379, --repo-server=127.0.0.1:8081]
          env: [{name: ARGOCD_BINARY_NAME, value: argocd-application-controller}]
          readinessProbe: {httpGet: {path: /healthz, port: 8082}, periodSeconds: 2}
