package volumes

import (
	"context"
	"encoding/json"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	certificatesv1beta1 "k8s.io/api/certificates/v1beta1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// certificatesAPI uses certificates.k8s.io/v1, and falls back to v1beta1 in a cluster that emulates Kubernetes 1.36. Both
// versions have the same fields.
type certificatesAPI struct{ client kubernetes.Interface }

// isNotServed tells a resource that the API server lacks from an object that does not exist.
func isNotServed(err error) bool {
	return apierrors.IsNotFound(err) && strings.HasPrefix(err.Error(), "the server could not find the requested resource")
}

// convertVersion copies the result of a call to the type of another API version.
func convertVersion[To, From any](from *From, err error) (*To, error) {
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(from)
	if err != nil {
		return nil, err
	}
	to := new(To)
	return to, json.Unmarshal(encoded, to)
}

func (a certificatesAPI) getBundle(ctx context.Context, name string) (*certificatesv1.ClusterTrustBundle, error) {
	bundle, err := a.client.CertificatesV1().ClusterTrustBundles().Get(ctx, name, metav1.GetOptions{})
	if !isNotServed(err) {
		return bundle, err
	}
	beta := a.client.CertificatesV1beta1().ClusterTrustBundles()
	return convertVersion[certificatesv1.ClusterTrustBundle](beta.Get(ctx, name, metav1.GetOptions{}))
}

func (a certificatesAPI) listBundles(ctx context.Context, options metav1.ListOptions) (*certificatesv1.ClusterTrustBundleList, error) {
	list, err := a.client.CertificatesV1().ClusterTrustBundles().List(ctx, options)
	if !isNotServed(err) {
		return list, err
	}
	return convertVersion[certificatesv1.ClusterTrustBundleList](a.client.CertificatesV1beta1().ClusterTrustBundles().List(ctx, options))
}

func (a certificatesAPI) getRequest(ctx context.Context, namespace, name string) (*certificatesv1.PodCertificateRequest, error) {
	request, err := a.client.CertificatesV1().PodCertificateRequests(namespace).Get(ctx, name, metav1.GetOptions{})
	if !isNotServed(err) {
		return request, err
	}
	beta := a.client.CertificatesV1beta1().PodCertificateRequests(namespace)
	return convertVersion[certificatesv1.PodCertificateRequest](beta.Get(ctx, name, metav1.GetOptions{}))
}

func (a certificatesAPI) createRequest(ctx context.Context, request *certificatesv1.PodCertificateRequest) (*certificatesv1.PodCertificateRequest, error) {
	created, err := a.client.CertificatesV1().PodCertificateRequests(request.Namespace).Create(ctx, request, metav1.CreateOptions{})
	if !isNotServed(err) {
		return created, err
	}
	betaRequest, err := convertVersion[certificatesv1beta1.PodCertificateRequest](request, nil)
	if err != nil {
		return nil, err
	}
	beta := a.client.CertificatesV1beta1().PodCertificateRequests(request.Namespace)
	return convertVersion[certificatesv1.PodCertificateRequest](beta.Create(ctx, betaRequest, metav1.CreateOptions{}))
}
