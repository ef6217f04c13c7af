package apiserver

import (
	"errors"

	corev1 "k8s.io/api/core/v1"
)

var errSecretsLackData = errors.New("the shared informer of Secrets holds only the data of tokens")

// withoutUnreadData is a transform that drops what no reader of the shared informer of Secrets needs. The authenticators
// and the join read bootstrap tokens, and the key "token" of the Secret that a legacy ServiceAccount token names.
func withoutUnreadData(o any) any {
	secret, ok := o.(*corev1.Secret)
	if !ok || secret.Type == corev1.SecretTypeBootstrapToken {
		return o
	}
	// An informer may pass an object again while others are reading it, so do not write to one that is already reduced.
	switch token, hasToken := secret.Data[corev1.ServiceAccountTokenKey]; {
	case hasToken && len(secret.Data) > 1:
		secret.Data = map[string][]byte{corev1.ServiceAccountTokenKey: token}
	case !hasToken && secret.Data != nil:
		secret.Data = nil
	}
	return secret
}
