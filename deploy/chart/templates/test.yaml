{{- $name := print (include "firecloud.fullname" .) "-test" -}}
{{- $hook := dict "helm.sh/hook" "test" -}}
apiVersion: v1
kind: Pod
{{ include "firecloud.commandPod" (dict "root" . "args" (list "status") "name" $name "annotations" $hook) }}
