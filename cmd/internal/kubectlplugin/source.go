package kubectlplugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/inspectapi"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeconfigfile"
)

var errUnsupported = errors.New("the server does not offer this command: upgrade Tripod on all peers, or run the same command with controld on a peer")

// apiSource is the inspect.Source for the API server of a kubeconfig.
type apiSource struct{ kubeconfig clientcmd.ClientConfig }

func (s apiSource) Status(ctx context.Context) (peer.Status, error) {
	status, err := hostapi.Call(ctx, s, inspectapi.StatusRoute, hostapi.None{})
	if err != nil {
		return peer.Status{}, explainError(err)
	}
	return status, nil
}

func (s apiSource) Why(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	why, err := hostapi.Call(ctx, s, inspectapi.WhyRoute, q)
	if hasStatus(err, http.StatusForbidden) {
		why, err = hostapi.Call(ctx, s, inspectapi.NamespacedWhyRoute, q)
	}
	if hasStatus(err, http.StatusForbidden) && strings.Contains(err.Error(), "in the namespace") {
		return why, fmt.Errorf("%s; ask an administrator for the role view there, or for the ClusterRole %s", statusMessage(err), inspectapi.ViewerRole)
	}
	return why, explainError(err)
}

func (s apiSource) Whatif(ctx context.Context, q report.Query) (report.Report, error) {
	page, err := hostapi.Call(ctx, s, inspectapi.WhatifRoute, q)
	return page, explainError(err)
}

func (s apiSource) HostLossWarnings(ctx context.Context) (report.Warnings, error) {
	return hostapi.Call(ctx, s, inspectapi.WarningsRoute, hostapi.None{})
}

func (s apiSource) Report(ctx context.Context) ([]byte, error) {
	page, err := hostapi.Call(ctx, s, inspectapi.ReportRoute, hostapi.None{})
	return page.HTML, explainError(err)
}

func (s apiSource) DefaultNamespace() (string, error) {
	if err := s.checkLimits(); err != nil {
		return "", err
	}
	namespace, _, err := s.kubeconfig.Namespace()
	return namespace, err
}

// checkLimits refuses a kubeconfig that is past the input limits. It leaves all other errors to client-go.
func (s apiSource) checkLimits() error {
	for _, path := range s.kubeconfig.ConfigAccess().GetLoadingPrecedence() {
		if info, err := os.Stat(path); err != nil || info.Mode().Type() == fs.ModeNamedPipe { // A pipe can be read only once.
			continue
		}
		if _, err := kubeconfigfile.Load(path); errors.Is(err, inputlimit.ErrExceeded) {
			return fmt.Errorf("load the kubeconfig: %w", err)
		}
	}
	return nil
}

func (s apiSource) restConfig() (*rest.Config, error) {
	if err := s.checkLimits(); err != nil {
		return nil, err
	}
	config, err := s.kubeconfig.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("load the kubeconfig: %w", err)
	}
	return config, nil
}

// Send implements hostapi.Target.
func (s apiSource) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	config, err := s.restConfig()
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	// The API server ends a request after one minute.
	config.Timeout = cmp.Or(config.Timeout, 70*time.Second)
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	return hostapi.Endpoint{Client: client, URL: strings.TrimSuffix(server.String(), "/")}.Send(route, r)
}

// explainError adds the next step to an error.
func explainError(err error) error {
	switch {
	case errors.Is(err, hostapi.ErrUnsupported):
		return errUnsupported
	case errors.Is(err, hostapi.ErrUnreachable):
		return fmt.Errorf("%w; if the API is down, run `controld status` on a peer", err)
	case hasStatus(err, http.StatusUnauthorized):
		return errors.New("the server rejected the credentials: run `kubectl tripod login` again, or renew the kubeconfig")
	case !hasStatus(err, http.StatusForbidden):
		return err
	}
	return fmt.Errorf("%s; ask an administrator for the ClusterRole %s", statusMessage(err), inspectapi.ViewerRole)
}

// statusMessage extracts the message if the error quotes a Kubernetes Status.
func statusMessage(err error) string {
	var status metav1.Status
	if json.NewDecoder(strings.NewReader(err.Error())).Decode(&status) == nil && status.Message != "" {
		return status.Message
	}
	return err.Error()
}

func hasStatus(err error, code int) bool {
	status, ok := errors.AsType[*hostapi.StatusError](err)
	return ok && status.Code == code
}
