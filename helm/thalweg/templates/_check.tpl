{{/* Finds values that contradict each other. Each sentence says what to change. */}}
{{- define "thalweg.check" -}}
{{- $v := .Values -}}
{{- $wrong := list -}}
{{- $founders := include "thalweg.founders" . | int -}}
{{- $controllers := int $v.controller.replicas -}}
{{- $brokers := int $v.broker.replicas -}}

{{- if eq (mod $controllers 2) 0 -}}
{{- $wrong = append $wrong (printf "controller.replicas is %d: controllers vote, and an even number survives no more failures than one less; set it to 1, 3 or 5" $controllers) -}}
{{- end -}}
{{- if eq (mod $founders 2) 0 -}}
{{- $wrong = append $wrong (printf "controller.founders is %d: set it to the number of controllers that the cluster was installed with, 1, 3 or 5" $founders) -}}
{{- end -}}
{{- if gt $founders $controllers -}}
{{- $wrong = append $wrong (printf "controller.founders is %d but only %d controllers run: set controller.replicas to at least %d" $founders $controllers $founders) -}}
{{- end -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-controller" (include "thalweg.fullname" .)) -}}
{{- $was := index (.metadata.annotations | default dict) "thalweg.dev/founders" -}}
{{- if and $was (ne (int $was) $founders) -}}
{{- $wrong = append $wrong (printf "this cluster was founded by %s controllers and not by %d: set controller.founders to %s, then take new ones in with `thalweg cluster add-voter`" $was $founders $was) -}}
{{- end -}}
{{- end -}}
{{- $ids := list -}}
{{- range $pod := untilStep 1 (int (add 1 $controllers)) 1 -}}
{{- $ids = append $ids (int (default $pod (index $v.controller.nodeIds (toString $pod)))) -}}
{{- end -}}
{{- if ne (len $ids) (len (uniq $ids)) -}}
{{- $wrong = append $wrong (printf "controller.nodeIds gives two controllers the same number (%s): choose numbers above %d that were never used" (join ", " $ids) $controllers) -}}
{{- end -}}
{{- range $pod, $id := $v.controller.nodeIds -}}
{{- if gt (int $pod) $controllers -}}
{{- $wrong = append $wrong (printf "controller.nodeIds names controller %s, but there are only %d: remove the entry, or set controller.replicas" $pod $controllers) -}}
{{- else if le (int $id) $controllers -}}
{{- $wrong = append $wrong (printf "controller.nodeIds gives controller %s the number %d, which is a pod's own: choose one above %d that was never used" $pod (int $id) $controllers) -}}
{{- end -}}
{{- end -}}

{{- $settings := include "thalweg.controllerSettings" . | fromJson -}}
{{- range $key := list "default-replication-factor" "offsets-topic-replication-factor" "transactions-topic-replication-factor" -}}
{{- $factor := int (index $settings $key) -}}
{{- if gt $factor $brokers -}}
{{- $wrong = append $wrong (printf "controller.settings.%s is %d but there are %d brokers: lower it, or set broker.replicas to at least %d" $key $factor $brokers $factor) -}}
{{- end -}}
{{- end -}}
{{- range $kind := list "controller" "broker" "coordinator" "operator" -}}
{{- $spec := index $v $kind -}}
{{- if and (eq $spec.antiAffinity "custom") (not $spec.affinity) -}}
{{- $wrong = append $wrong (printf "%s.antiAffinity is custom but %s.affinity is empty: describe the affinity there, or choose soft, hard or none" $kind $kind) -}}
{{- end -}}
{{- if and $spec.affinity (ne $spec.antiAffinity "custom") -}}
{{- $wrong = append $wrong (printf "%s.affinity is set but %s.antiAffinity is %s: set it to custom, or the affinity is not used" $kind $kind $spec.antiAffinity) -}}
{{- end -}}
{{- range $field := list "serviceAccountName" "automountServiceAccountToken" "enableServiceLinks" "imagePullSecrets" "securityContext" "terminationGracePeriodSeconds" "priorityClassName" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "containers" "initContainers" "volumes" -}}
{{- if hasKey $spec.extraPodSpec $field -}}
{{- $wrong = append $wrong (printf "%s.extraPodSpec.%s is set by the chart itself: use the value that it has for that" $kind $field) -}}
{{- end -}}
{{- end -}}
{{- if and (gt (int $spec.preStopHealthSeconds) 0) (gt (int $spec.preStopSleepSeconds) 0) -}}
{{- $wrong = append $wrong (printf "%s.preStopHealthSeconds and %s.preStopSleepSeconds are both set: a pod does one of them; set the other to 0" $kind $kind) -}}
{{- end -}}
{{- if ge (int $spec.preStopHealthSeconds) (int $spec.terminationGracePeriodSeconds) -}}
{{- $wrong = append $wrong (printf "%s.preStopHealthSeconds is %d and %s.terminationGracePeriodSeconds %d: the pod would be killed before it is told to stop; raise the latter" $kind (int $spec.preStopHealthSeconds) $kind (int $spec.terminationGracePeriodSeconds)) -}}
{{- end -}}
{{- if ge (int $spec.preStopSleepSeconds) (int $spec.terminationGracePeriodSeconds) -}}
{{- $wrong = append $wrong (printf "%s.preStopSleepSeconds is %d and %s.terminationGracePeriodSeconds %d: the pod would be killed before it is told to stop; raise the latter" $kind (int $spec.preStopSleepSeconds) $kind (int $spec.terminationGracePeriodSeconds)) -}}
{{- end -}}
{{- end -}}

{{- $rack := $v.broker.rack -}}
{{- if and (eq $rack.mode "fixed") (not $rack.value) -}}
{{- $wrong = append $wrong "broker.rack.mode is fixed: name the rack in broker.rack.value" -}}
{{- end -}}
{{- if and $rack.value (ne $rack.mode "fixed") -}}
{{- $wrong = append $wrong (printf "broker.rack.value is set but broker.rack.mode is %s: set it to fixed" $rack.mode) -}}
{{- end -}}
{{- if and (eq $rack.mode "initContainer") (not $rack.image) -}}
{{- $wrong = append $wrong "broker.rack.mode is initContainer: name an image that has sh and kubectl in broker.rack.image" -}}
{{- end -}}

{{- $external := $v.broker.external -}}
{{- if $external.enabled -}}
{{- if not $external.host -}}
{{- $wrong = append $wrong "broker.external.enabled needs broker.external.host: what clients connect to, such as broker-{id}.example.com" -}}
{{- end -}}
{{- if and (eq $external.type "LoadBalancer") (not (contains "{id}" $external.host)) -}}
{{- $wrong = append $wrong (printf "broker.external.host is %q for all brokers, but each has a load balancer of its own: put {id} into it, as in broker-{id}.example.com" $external.host) -}}
{{- end -}}
{{- $last := int (add $external.firstNodePort (include "thalweg.brokersEver" . | int) -1) -}}
{{- if and (eq $external.type "NodePort") (gt $last 32767) -}}
{{- $wrong = append $wrong (printf "broker.external.firstNodePort is %d, so that %d brokers need ports up to %d: nodes have them up to 32767; choose a lower one" (int $external.firstNodePort) $brokers $last) -}}
{{- end -}}
{{- end -}}
{{- if and $v.broker.service.nodePort (ne $v.broker.service.type "NodePort") -}}
{{- $wrong = append $wrong (printf "broker.service.nodePort is set but broker.service.type is %s: set it to NodePort" $v.broker.service.type) -}}
{{- end -}}
{{- $ports := list (int $v.broker.ports.client) (int $v.broker.ports.internal) (int $v.metrics.port) -}}
{{- if ne (len $ports) (len (uniq $ports)) -}}
{{- $wrong = append $wrong (printf "two of a broker's ports are the same (%s): choose different broker.ports.client, broker.ports.internal and metrics.port" (join ", " $ports)) -}}
{{- end -}}
{{- $kafka := include "thalweg.kafka" . | fromJson -}}
{{- if and $kafka.enabled (or (has (int $kafka.port) $ports) (and $kafka.external (has (int $kafka.externalPort) (append $ports (int $kafka.port))))) -}}
{{- $wrong = append $wrong "a port in broker.kafka is also another port of the broker: choose different ones" -}}
{{- end -}}
{{- $store := .Values.broker.objectStore -}}
{{- $backup := .Values.broker.backup -}}
{{- $urls := compact (list $store.url $backup.url $backup.restoreFrom) -}}
{{- $hasBucket := false -}}
{{- $hasS3 := false -}}
{{- range $urls -}}
{{- $hasBucket = or $hasBucket (not (hasPrefix "file:" .)) -}}
{{- $hasS3 = or $hasS3 (hasPrefix "s3" .) -}}
{{- end -}}
{{- if and (not $urls) (or $store.credentialsSecret $store.caSecret $store.egress) -}}
{{- $wrong = append $wrong "broker.objectStore has values but no store: set broker.objectStore.url or broker.backup.url" -}}
{{- end -}}
{{- if and $store.byDefault (not $store.url) -}}
{{- $wrong = append $wrong "broker.objectStore has values but no store for tiered storage: set broker.objectStore.url, or turn off byDefault" -}}
{{- end -}}
{{- if and $hasBucket .Values.networkPolicy.egress.restricted (not (or $store.egress .Values.networkPolicy.egress.extra)) -}}
{{- $wrong = append $wrong "the brokers cannot reach the object store: allow it in broker.objectStore.egress, and also the token service of a workload identity (see docs/guides/object-stores.md)" -}}
{{- end -}}
{{- if and $store.caSecret $urls (not $hasS3) -}}
{{- $wrong = append $wrong "broker.objectStore.caSecret is only for s3://: set SSL_CERT_FILE in broker.extraEnv" -}}
{{- end -}}
{{- if and (not $backup.url) (or $backup.interval $backup.retention) -}}
{{- $wrong = append $wrong "broker.backup has an interval or a retention but no store: set broker.backup.url" -}}
{{- end -}}
{{- $restore := .Values.restore -}}
{{- if $restore.enabled -}}
{{- if not (or $backup.url $backup.restoreFrom) -}}
{{- $wrong = append $wrong "restore.enabled needs the store that has the backup: set broker.backup.url, or broker.backup.restoreFrom to only read it" -}}
{{- end -}}
{{- if and .Values.operator.enabled .Values.operator.allNamespaces -}}
{{- $wrong = append $wrong "restore.enabled makes the operator wait for a restore, and with operator.allNamespaces that would block the topics and users of other clusters: turn off operator.allNamespaces until you turn off restore.enabled" -}}
{{- end -}}
{{- if and $restore.withAccess $restore.withoutAccess -}}
{{- $wrong = append $wrong "restore.withAccess and restore.withoutAccess are both set: keep one" -}}
{{- end -}}
{{- if and $restore.time $restore.point -}}
{{- $wrong = append $wrong "restore.time and restore.point are both set: keep one" -}}
{{- end -}}
{{- if and $restore.time (not (regexMatch "^[0-9]{4}-[0-9]{2}-[0-9]{2}" $restore.time)) -}}
{{- $wrong = append $wrong (printf "restore.time is %q, but each retry of the Job must choose the same point: write a date and time, such as 2027-03-01T09:00:00Z" $restore.time) -}}
{{- end -}}
{{- /* Helm reads the numbers of a values file as floats, which are exact below 2^53. */ -}}
{{- if and (kindIs "float64" $restore.point) (ge $restore.point 9007199254740992.0) -}}
{{- $wrong = append $wrong "restore.point is a number that Helm rounds: put it in quotes" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.mirrors $restore.enabled -}}
{{- $wrong = append $wrong "restore.enabled needs a cluster without topics, and mirrors would create some: add the mirrors when you turn off restore.enabled" -}}
{{- end -}}
{{- $mirrorNames := list -}}
{{- range .Values.mirrors -}}
{{- if has .name $mirrorNames -}}
{{- $wrong = append $wrong (printf "mirrors has the name %s twice: rename one" .name) -}}
{{- end -}}
{{- $mirrorNames = append $mirrorNames .name -}}
{{- $sourceTls := .tls | default dict -}}
{{- if and (or $sourceTls.caSecret $sourceTls.certificateSecret) (not $sourceTls.enabled) -}}
{{- $wrong = append $wrong (printf "the mirror %s has a Secret for TLS, but no TLS: set its tls.enabled" .name) -}}
{{- end -}}
{{- if gt (int .replicationFactor) (int $v.broker.replicas) -}}
{{- $wrong = append $wrong (printf "the mirror %s has more replicas than there are brokers: lower its replicationFactor, or raise broker.replicas" .name) -}}
{{- end -}}
{{- if and $v.networkPolicy.egress.restricted (not (or .egress $v.networkPolicy.egress.extra)) -}}
{{- $wrong = append $wrong (printf "the brokers cannot reach the source of the mirror %s: allow all brokers of the source in its egress" .name) -}}
{{- end -}}
{{- end -}}
{{- $account := .Values.broker.serviceAccount -}}
{{- if and $account.annotations (not $account.create) -}}
{{- $wrong = append $wrong "broker.serviceAccount.annotations needs broker.serviceAccount.create" -}}
{{- end -}}
{{- $http := .Values.broker.http -}}
{{- $taken := concat $ports (ternary (list (int $kafka.port)) list $kafka.enabled) (ternary (list (int $kafka.externalPort)) list $kafka.external) -}}
{{- if and $http.enabled (has (int $http.port) $taken) -}}
{{- $wrong = append $wrong "broker.http.port is also another port of the broker: choose a different one" -}}
{{- end -}}
{{- if and $kafka.external (eq $external.type "NodePort") -}}
{{- $count := include "thalweg.brokersEver" . | int -}}
{{- $distance := sub $kafka.firstNodePort $external.firstNodePort -}}
{{- if or (gt (add $kafka.firstNodePort $count -1) 32767) (lt (max $distance (mul $distance -1)) $count) -}}
{{- $wrong = append $wrong (printf "%d brokers need as many ports from broker.kafka.firstNodePort on, up to 32767 and apart from those of broker.external.firstNodePort: choose another one" $count) -}}
{{- end -}}
{{- end -}}

{{- if $v.broker.autoscaling.enabled -}}
{{- if or (not $v.operator.enabled) (eq $v.operator.cluster.create "never") -}}
{{- $wrong = append $wrong "broker.autoscaling needs the operator, which drains brokers: set operator.enabled, and let operator.cluster.create be auto or always" -}}
{{- end -}}
{{- if gt $brokers (int $v.broker.autoscaling.maxReplicas) -}}
{{- $wrong = append $wrong (printf "broker.replicas is %d and broker.autoscaling.maxReplicas %d: raise the latter" $brokers (int $v.broker.autoscaling.maxReplicas)) -}}
{{- end -}}
{{- if not (dig "requests" "cpu" "" $v.broker.resources) -}}
{{- $wrong = append $wrong "broker.autoscaling measures CPU by what is requested: set broker.resources.requests.cpu" -}}
{{- end -}}
{{- end -}}

{{- $auto := $v.coordinator.autoscaling -}}
{{- if $auto.enabled -}}
{{- if gt (int $auto.minReplicas) (int $auto.maxReplicas) -}}
{{- $wrong = append $wrong (printf "coordinator.autoscaling.minReplicas is %d and maxReplicas %d: raise the latter" (int $auto.minReplicas) (int $auto.maxReplicas)) -}}
{{- end -}}
{{- if not (dig "requests" "cpu" "" $v.coordinator.resources) -}}
{{- $wrong = append $wrong "coordinator.autoscaling measures CPU by what is requested: set coordinator.resources.requests.cpu" -}}
{{- end -}}
{{- end -}}

{{- if and (or $v.metrics.podMonitor.enabled $v.metrics.prometheusRule.enabled $v.metrics.dashboards.enabled) (not $v.metrics.enabled) -}}
{{- $wrong = append $wrong "metrics.podMonitor, metrics.prometheusRule and metrics.dashboards need metrics to look at: set metrics.enabled" -}}
{{- end -}}
{{- $otlp := $v.telemetry.otlp -}}
{{- if and $otlp.headersSecret.name (not $otlp.endpoint) -}}
{{- $wrong = append $wrong "telemetry.otlp.headersSecret is set but nothing is exported: name the collector in telemetry.otlp.endpoint" -}}
{{- end -}}
{{- if and $otlp.caSecret (not (hasPrefix "https://" $otlp.endpoint)) -}}
{{- $wrong = append $wrong "telemetry.otlp.caSecret is set but the collector is not reached with TLS: begin telemetry.otlp.endpoint with https://" -}}
{{- end -}}
{{- if and $otlp.endpoint (not $v.telemetry.traces.enabled) (not $v.telemetry.metrics.enabled) (not $v.telemetry.logs.enabled) -}}
{{- $wrong = append $wrong "telemetry.otlp.endpoint is set but neither traces, metrics nor logs are exported: enable one of them, or empty the endpoint" -}}
{{- end -}}
{{- if and $v.networkPolicy.egress.restricted (not $v.networkPolicy.enabled) -}}
{{- $wrong = append $wrong "networkPolicy.egress.restricted needs a policy: set networkPolicy.enabled" -}}
{{- end -}}
{{- if and $v.networkPolicy.egress.restricted $v.operator.enabled (not $v.networkPolicy.egress.extra) -}}
{{- $wrong = append $wrong "operator.enabled and networkPolicy.egress.restricted: let the operator reach the Kubernetes API with a rule in networkPolicy.egress.extra" -}}
{{- end -}}
{{- if and $v.networkPolicy.egress.restricted (eq $v.broker.rack.mode "initContainer") (not $v.networkPolicy.egress.extra) -}}
{{- $wrong = append $wrong "broker.rack.mode is initContainer and networkPolicy.egress.restricted: let brokers reach the Kubernetes API with a rule in networkPolicy.egress.extra" -}}
{{- end -}}
{{- if and $v.image.digest $v.image.tag -}}
{{- $wrong = append $wrong "image.digest and image.tag are both set: keep one" -}}
{{- end -}}

{{- $security := include "thalweg.security" . | fromJson -}}
{{- $tls := $security.tls -}}
{{- $access := $security.access -}}
{{- $tlsValues := $v.tls -}}
{{- $tlsOn := ne $tls.mode "off" -}}
{{- $accessOn := ne $access.mode "off" -}}
{{- $issuer := $tlsValues.certManager.issuerRef -}}
{{- $hasPrepare := include "thalweg.hasPrepare" . -}}
{{- range $value, $part := dict "tls.mode" $tls "accessControl.mode" $access -}}
{{- if and $part.auto (eq $part.mode "off") (not $part.extraEnv) -}}
{{- $wrong = append $wrong (printf "the servers run with %[1]s off, and auto does not leave a release open: set %[1]s to permissive to begin turning it on (see the chart's README), or to off to keep it open" $value) -}}
{{- end -}}
{{- /* The Job refuses a wrong guess. Where nothing waits for the Job, the first new pods then lack its Secrets, and the update stops. */ -}}
{{- if and $part.guessed (or (ne $part.source "chart") (not $hasPrepare)) -}}
{{- $wrong = append $wrong (printf "this command does not read from the Kubernetes cluster, so the chart cannot know whether the release exists already: set %s to required for a new release, or to off to leave an existing one as it is. For a dry run, use --dry-run=server" $value) -}}
{{- end -}}
{{- if and (not $hasPrepare) (not $security.lookups) (not $part.guessed) (ne $part.mode "off") (eq $part.source "chart") -}}
{{- $wrong = append $wrong (printf "this command does not read from the Kubernetes cluster, and the Job that creates the Secret %s is off: set prepare.enabled and rbac.create, or name a Secret of your own" $part.secret) -}}
{{- end -}}
{{- end -}}
{{- if and $v.operator.enabled $accessOn (not $tlsOn) -}}
{{- $wrong = append $wrong "the operator sends its token only over TLS: set tls.mode, or turn off accessControl.mode or operator.enabled" -}}
{{- end -}}
{{- if and $tlsValues.existingSecret $issuer -}}
{{- $wrong = append $wrong "tls.existingSecret and tls.certManager.issuerRef are both set: keep one" -}}
{{- end -}}
{{- if and $issuer (not $issuer.name) -}}
{{- $wrong = append $wrong "tls.certManager.issuerRef has no name: set tls.certManager.issuerRef.name" -}}
{{- end -}}
{{- if and $tlsValues.existingSecret $tlsValues.extraNames -}}
{{- $wrong = append $wrong "tls.extraNames is set, but the certificate comes from tls.existingSecret: create that certificate with these names, and empty tls.extraNames" -}}
{{- end -}}
{{- if and $tls.extraEnv $tlsOn -}}
{{- $wrong = append $wrong (printf "tls.mode is %s, but %s sets up TLS too: remove its variables THALWEG_TLS*" $tls.mode $tls.extraEnv) -}}
{{- end -}}
{{- if and $access.extraEnv $accessOn -}}
{{- $wrong = append $wrong (printf "accessControl.mode is %s, but %s sets THALWEG_ACCESS_CONTROL too: remove it there" $access.mode $access.extraEnv) -}}
{{- end -}}
{{- if and (not $tlsOn) (or $tlsValues.existingSecret $issuer $tlsValues.extraNames) -}}
{{- $wrong = append $wrong "tls names certificates, but TLS is off: set tls.mode to permissive, or remove the other values of tls" -}}
{{- end -}}
{{- if and (not $accessOn) (or (eq $access.source "existing") $v.accessControl.superUsers) -}}
{{- $wrong = append $wrong "accessControl names administrators, but access control is off: set accessControl.mode to permissive, or remove the other values of accessControl" -}}
{{- end -}}
{{- if and $security.oidc.issuer (not $accessOn) -}}
{{- $wrong = append $wrong "accessControl.oidc names an issuer, but access control is off: set accessControl.mode to permissive, or remove the issuer" -}}
{{- end -}}
{{- if and $security.oidc.useServiceAccount (not $security.oidc.issuer) -}}
{{- $wrong = append $wrong "accessControl.oidc.useServiceAccount needs accessControl.oidc.issuer" -}}
{{- end -}}
{{- if $security.ready -}}
{{- /* Servers with off and required cannot connect to each other during the rolling update. */ -}}
{{- if has (list $tls.was $tls.mode) (list (list "off" "required") (list "required" "off")) -}}
{{- $wrong = append $wrong (printf "the servers run with tls.mode %s, and could not connect to those with %s: set it to permissive first, and wait until all pods have restarted" $tls.was $tls.mode) -}}
{{- else if and $tls.secretWas $tlsOn (ne $tls.secretWas $tls.secret) (ne (list $tls.was $tls.mode | join " ") "permissive permissive") -}}
{{- $wrong = append $wrong (printf "the servers use the certificates of the Secret %s, and may not accept those of %s: set only tls.mode to permissive first, wait until all pods have restarted, and then change the Secret" $tls.secretWas $tls.secret) -}}
{{- end -}}
{{- end -}}

{{- if $wrong -}}
{{- fail (printf "\n\n  %s\n" (join "\n  " $wrong)) -}}
{{- end -}}
{{- end -}}
