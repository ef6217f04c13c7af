package diagnosis

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/util/proxy"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	handshakeTimeout = 4 * time.Second
	// dryRunTimeout is longer than the default timeout of a webhook, so that the API server names one that hangs.
	dryRunTimeout = 12 * time.Second
)

var errBehindProxy = errors.New("a webhook is called through an HTTP proxy")

// webhook holds the fields that mutating and validating webhooks have in common.
type webhook struct {
	admissionv1.ValidatingWebhook
	configuration string // KIND/NAME
}

// checkWebhooks connects to every webhook, and then sends dry-run requests through the API server. It sends no made-up
// AdmissionReview, because a webhook may crash on an object that its rules would never select.
func (a *API) checkWebhooks(ctx context.Context) []health.Result {
	var hooks []webhook
	for _, kind := range []string{"mutatingwebhookconfiguration", "validatingwebhookconfiguration"} {
		configurations, err := list[admissionv1.ValidatingWebhookConfiguration](ctx, a, "/apis/admissionregistration.k8s.io/v1/"+kind+"s")
		if err != nil {
			return []health.Result{health.CheckWebhooks.Incomplete("cannot list the webhooks: " + err.Error())}
		}
		for _, configuration := range configurations {
			for _, hook := range configuration.Webhooks {
				if len(hook.Rules) > 0 {
					hooks = append(hooks, webhook{hook, kind + "/" + configuration.Name})
				}
			}
		}
	}
	if len(hooks) == 0 {
		return []health.Result{health.CheckWebhooks.Skip("the cluster has none")}
	}
	results := health.Map(hooks, func(hook webhook) health.Result {
		return a.webhookResult(hook, a.connectToWebhook(ctx, hook.ClientConfig))
	})
	if slices.ContainsFunc(results, func(r health.Result) bool { return r.Warning != nil }) {
		return append(results, health.CheckWebhooks.Skip("no dry-run requests were sent, because a webhook is unreachable"))
	}
	for _, err := range a.createInDryRun(ctx) {
		if errors.Is(err, context.DeadlineExceeded) {
			results = append(results, health.CheckWebhooks.Found(health.Newf(health.DoctorIncomplete, a.Peer,
				"a dry-run request did not finish within %v, because a webhook hangs or there is no quorum", dryRunTimeout).WithSubject("webhooks")))
		}
		for i, hook := range hooks { // Any other error, such as a denial, shows no fault of a webhook.
			if err != nil && strings.Contains(err.Error(), fmt.Sprintf("failed calling webhook %q", hook.Name)) {
				results[i] = a.webhookResult(hook, err)
			}
		}
	}
	return results
}

func (a *API) webhookResult(hook webhook, err error) health.Result {
	switch {
	case err == nil:
		return health.CheckWebhooks.Pass("")
	case errors.Is(err, errBehindProxy):
		return health.CheckWebhooks.Skip(err.Error())
	}
	effect := "fail"
	if ptr.Deref(hook.FailurePolicy, admissionv1.Fail) == admissionv1.Ignore {
		effect = "are admitted without it"
	}
	return health.CheckWebhooks.Found(
		health.Newf(health.WebhookFailing, "", "the peer %s cannot call the webhook %s, so the requests that it selects %s: %s", a.Peer, hook.Name, effect, health.Truncate(err.Error(), maxTextBytes)).
			WithSubject(hook.configuration + "/" + hook.Name).
			WithNextStep(fmt.Sprintf("Repair the webhook's pods, Service or caBundle. If its application was removed, run `kubectl delete %s`.", hook.configuration)))
}

// connectToWebhook makes the TLS handshake that the API server would make.
func (a *API) connectToWebhook(ctx context.Context, client admissionv1.WebhookClientConfig) error {
	target, serverName, err := a.resolveWebhook(client)
	if err != nil {
		return err
	}
	verified := false
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: serverName, VerifyConnection: func(tls.ConnectionState) error {
		verified = true
		return nil
	}}
	if len(client.CABundle) > 0 {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(client.CABundle) {
			return errors.New("its caBundle contains no certificate")
		}
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), "443")))
	if err == nil {
		conn.Close()
	}
	if verified { // The rest of the handshake fails if the webhook requires the API server's client certificate.
		return nil
	}
	return err
}

func (a *API) resolveWebhook(client admissionv1.WebhookClientConfig) (target *url.URL, serverName string, err error) {
	if service := client.Service; service != nil {
		endpoints, err := proxy.NewEndpointSliceListerGetter(a.Informers.Discovery().V1().EndpointSlices().Lister())
		if err == nil {
			target, err = proxy.ResolveEndpoint(a.Informers.Core().V1().Services().Lister(), endpoints, service.Namespace, service.Name, ptr.Deref(service.Port, 443))
		}
		return target, service.Name + "." + service.Namespace + ".svc", err
	}
	if target, err = url.Parse(ptr.Deref(client.URL, "")); err != nil {
		return nil, "", err
	}
	if via, _ := http.ProxyFromEnvironment(&http.Request{URL: target}); via != nil {
		return nil, "", errBehindProxy
	}
	return target, target.Hostname(), nil
}

// createInDryRun submits a ConfigMap, and a Pod that meets the restricted Pod Security Standard. Nothing is stored.
func (a *API) createInDryRun(ctx context.Context) []error {
	ctx, cancel := context.WithTimeout(ctx, dryRunTimeout)
	defer cancel()
	meta, options := metav1.ObjectMeta{GenerateName: "tripod-doctor-"}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
	pod := &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{Containers: []corev1.Container{{
		Name: "probe", Image: "tripod.local/pause:1",
		SecurityContext: &corev1.SecurityContext{
			RunAsNonRoot: ptr.To(true), AllowPrivilegeEscalation: ptr.To(false),
			Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
		},
	}}}}
	podErr := make(chan error)
	go func() {
		_, err := a.Client.CoreV1().Pods(metav1.NamespaceDefault).Create(ctx, pod, options)
		podErr <- err
	}()
	_, err := a.Client.CoreV1().ConfigMaps(metav1.NamespaceDefault).Create(ctx, &corev1.ConfigMap{ObjectMeta: meta}, options)
	return []error{err, <-podErr}
}
