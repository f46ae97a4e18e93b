# Daily backups of the cluster in kubernetes.yaml. Apply this file in the same namespace, and take the first backup:
#   kubectl apply -f kubernetes-backup.yaml
#   kubectl create job --from=cronjob/firecloud-backup firecloud-backup-first
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: firecloud-backups
spec:
  accessModes: [ReadWriteOnce]
  # The volume needs space for the retained backups and two more.
  resources: { requests: { storage: 100Gi } }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: firecloud-backup
spec:
  # If you change the interval, also change the alert FirecloudBackupTooOld.
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would prevent all later jobs.
      activeDeadlineSeconds: 43200
      # Exit code 1 means that the backup lacks a corrupt collection. Each retry would only add another such file.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: { operator: In, values: [1] }
      template:
        metadata:
          # The network policy admits this label. The label of the nodes would add the pod to their services and disruption budget.
          labels: { firecloud-client: "true" }
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 1654
            runAsGroup: 1654
            fsGroup: 1654
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: firecloud:1.0.0-rc.1
              args: [backup, /backups, --keep, "7", --secret-file, /run/firecloud/members]
              env:
                - name: FIRECLOUD_NODES
                  value: firecloud-0.firecloud:8808,firecloud-1.firecloud:8808,firecloud-2.firecloud:8808,firecloud-3.firecloud:8808
              resources:
                requests: { cpu: 250m, memory: 256Mi }
                limits: { memory: 2Gi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: secret, mountPath: /run/firecloud, readOnly: true }
                - { name: tmp, mountPath: /tmp }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: firecloud-backups } }
            - name: secret
              secret: { secretName: firecloud, defaultMode: 0440, items: [{ key: members, path: members }] }
            - { name: tmp, emptyDir: {} }
