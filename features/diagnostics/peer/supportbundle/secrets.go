package supportbundle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// scannedResources have secret values or public names. They are named as in the store's keys.
var scannedResources = []string{
	"secrets", "pods", "configmaps", "deployments", "replicasets", "statefulsets", "daemonsets", "jobs", "cronjobs",
	"controllers", // ReplicationControllers
	"persistentvolumes", "namespaces", "minions", "services/specs",
}

// publicWords are the product's own names and states, which a Secret with monitoring rules can also contain.
var publicWords = []string{"tripod", "controld", "containerd", "Pending", "Running", "Succeeded", "Failed", "Unknown", "Normal", "Warning", "warning", "critical"}

// NewRedactor returns a redactor that knows the secret values in the store and in this peer's configuration. If some
// values cannot be read, it returns a redactor with the others, together with an error.
func NewRedactor(ctx context.Context, objects *ObjectReader, cfg peer.Config) (*redact.Redactor, error) {
	redactor := redact.New()
	return redactor, AddSecrets(ctx, redactor, objects, cfg)
}

// AddSecrets is like NewRedactor for an existing redactor. With ObjectReader.MinRevision, it brings one up to date.
func AddSecrets(ctx context.Context, redactor *redact.Redactor, objects *ObjectReader, cfg peer.Config) error {
	for _, name := range publicWords {
		redactor.Allow(name)
	}
	addConfiguredCredentials(redactor, cfg)
	addLocalSettings(redactor, cfg.StateDir)
	// Each source is read even if an earlier one has failed, so that the redactor knows as many values as possible.
	tokensErr := objects.eachValue(ctx, "/tripod/peer-tokens/", func(plain []byte) error {
		var token struct {
			Secret string `json:"secret"`
		}
		if json.Unmarshal(plain, &token) != nil {
			return errors.New("the token cannot be decoded")
		}
		redactor.Add(token.Secret)
		return nil
	})
	applicationsErr := addHardenedApplications(ctx, redactor, objects)
	cephErr := addCephKeys(ctx, redactor, objects)
	settingsErr := addStoredSettings(ctx, redactor, objects)
	firstErr := cmp.Or(tokensErr, applicationsErr, cephErr, settingsErr)
	for _, resource := range scannedResources {
		err := objects.eachObject(ctx, resource, func(object runtime.Object) error {
			addObject(redactor, object)
			return nil
		})
		firstErr = cmp.Or(firstErr, err)
	}
	return cmp.Or(firstErr, redactor.Err())
}

func addCephKeys(ctx context.Context, redactor *redact.Redactor, objects *ObjectReader) error {
	return objects.eachValue(ctx, "/tripod/ceph/", func(plain []byte) error {
		var connection struct {
			Key        string `json:"key"`
			MonitorKey string `json:"monitorKey"`
		}
		if json.Unmarshal(plain, &connection) != nil {
			return errors.New("the connection to Ceph cannot be decoded")
		}
		redactor.Add(connection.Key)
		redactor.Add(connection.MonitorKey)
		return nil
	})
}

// addConfiguredCredentials skips the files that it cannot read, because controld cannot use those either.
func addConfiguredCredentials(redactor *redact.Redactor, cfg peer.Config) {
	hostdiagnostics.AddHostCredentials(redactor)
	for _, path := range []string{
		cfg.SnapshotS3.AccessKeyFile, cfg.SnapshotS3.SecretKeyFile, cfg.SnapshotSSH.KeyFile,
		cfg.BackupS3.AccessKeyFile, cfg.BackupS3.SecretKeyFile, cfg.BackupSSH.KeyFile,
		cfg.LDAP.BindPasswordFile, cfg.NotifyMail.PasswordFile, cfg.NotifyWebhook.URLFile,
	} {
		if content, err := inputlimit.File.ReadFile(path); err == nil {
			redactor.Add(string(content))
		}
	}
	for _, path := range []string{cfg.EncryptionConfig, cfg.AuditWebhook, cfg.AuthenticationWebhook} {
		if content, err := inputlimit.File.ReadFile(path); err == nil {
			redactor.AddEmbedded(string(content))
		}
	}
}

func addObject(redactor *redact.Redactor, object runtime.Object) {
	if named, ok := object.(metav1.Object); ok {
		redactor.Allow(named.GetName())
		for key := range named.GetLabels() {
			redactor.Allow(key)
		}
	}
	switch o := object.(type) {
	case *corev1.Secret:
		addSecret(redactor, o)
	case *corev1.ConfigMap:
		for key, value := range o.Data {
			addConfigMapValue(redactor, key, value)
		}
	case *corev1.Node:
		for _, address := range o.Status.Addresses {
			redactor.Allow(address.Address)
		}
	case *corev1.PersistentVolume:
		redactor.AddEmbedded(strings.Join(o.Spec.MountOptions, "\n"))
	case *corev1.Pod:
		addPodSpec(redactor, &o.Spec)
	case *corev1.ReplicationController:
		if o.Spec.Template != nil {
			addPodSpec(redactor, &o.Spec.Template.Spec)
		}
	case *appsv1.Deployment:
		addPodSpec(redactor, &o.Spec.Template.Spec)
	case *appsv1.ReplicaSet:
		addPodSpec(redactor, &o.Spec.Template.Spec)
	case *appsv1.StatefulSet:
		addPodSpec(redactor, &o.Spec.Template.Spec)
	case *appsv1.DaemonSet:
		addPodSpec(redactor, &o.Spec.Template.Spec)
	case *batchv1.Job:
		addPodSpec(redactor, &o.Spec.Template.Spec)
	case *batchv1.CronJob:
		addPodSpec(redactor, &o.Spec.JobTemplate.Spec.Template.Spec)
	}
}

func addSecret(redactor *redact.Redactor, secret *corev1.Secret) {
	switch secret.Type {
	case "helm.sh/release.v1": // A release is large and compressed, and its objects are scanned anyway.
	case applicationSecretType:
		addApplication(redactor, secret.Data)
	case corev1.SecretTypeBootstrapToken: // Its other values, such as its expiry time, occur in ordinary messages.
		redactor.Add(string(secret.Data["token-secret"]))
	default:
		for _, value := range secret.Data {
			redactor.Add(string(value))
		}
	}
}

// addConfigMapValue treats a short value like an environment variable, and any other value like a configuration file.
func addConfigMapValue(redactor *redact.Redactor, key, value string) {
	if value = strings.TrimSpace(value); len(value) <= 1024 && !strings.Contains(value, "\n") {
		redactor.AddSetting(key, value)
	} else {
		redactor.AddEmbedded(value)
	}
}

func addPodSpec(redactor *redact.Redactor, spec *corev1.PodSpec) {
	containers := slices.Concat(spec.InitContainers, spec.Containers)
	for _, c := range spec.EphemeralContainers {
		containers = append(containers, corev1.Container(c.EphemeralContainerCommon))
	}
	for _, c := range containers {
		redactor.Allow(c.Name)
		redactor.Allow(c.Image)
		redactor.AddArguments(slices.Concat(c.Command, c.Args))
		for _, variable := range c.Env {
			redactor.AddSetting(variable.Name, variable.Value)
		}
		for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			if probe != nil {
				addHandler(redactor, probe.Exec, probe.HTTPGet)
			}
		}
		lifecycle := cmp.Or(c.Lifecycle, &corev1.Lifecycle{})
		for _, hook := range []*corev1.LifecycleHandler{lifecycle.PostStart, lifecycle.PreStop} {
			if hook != nil {
				addHandler(redactor, hook.Exec, hook.HTTPGet)
			}
		}
	}
}

func addHandler(redactor *redact.Redactor, command *corev1.ExecAction, request *corev1.HTTPGetAction) {
	if command != nil {
		redactor.AddArguments(command.Command)
	}
	if request != nil {
		for _, header := range request.HTTPHeaders {
			redactor.AddSetting(header.Name, header.Value)
		}
	}
}
