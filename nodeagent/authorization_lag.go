package nodeagent

import (
	"context"
	"errors"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// maxAuthorizationLag is how long one API server may take to see a pod binding made through another.
	maxAuthorizationLag = 2 * time.Second
	// No event tells a node that the authorizer has caught up. It usually lags by a few milliseconds, so the pauses start
	// short and double.
	minAuthorizationRetryDelay = 5 * time.Millisecond
	maxAuthorizationRetryDelay = 400 * time.Millisecond
)

// mayBeAuthorizationLag reports whether err could come from an API server that has not yet seen the pod's binding.
// Until it has, the node authorizer denies this node access to the pod's objects.
func mayBeAuthorizationLag(err error) bool {
	if apierrors.IsForbidden(err) {
		return true
	}
	var s apierrors.APIStatus
	if !errors.As(err, &s) || s.Status().Reason != metav1.StatusReasonNotFound || s.Status().Details == nil {
		return false
	}
	kind := s.Status().Details.Kind
	return kind == "pods" || kind == "pod" // Admission plugins report an unknown pod this way.
}

// retryOnAuthorizationLag briefly retries request while its error may be caused by authorization lag.
func retryOnAuthorizationLag(ctx context.Context, request func() error) error {
	for began, pause := time.Now(), minAuthorizationRetryDelay; ; pause = min(2*pause, maxAuthorizationRetryDelay) {
		err := request()
		if err == nil || !mayBeAuthorizationLag(err) || time.Since(began) >= maxAuthorizationLag {
			return err
		}
		if !delay.Sleep(ctx, pause) {
			return err
		}
	}
}
