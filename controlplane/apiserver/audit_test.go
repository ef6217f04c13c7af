package apiserver_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"

	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestDefaultAuditPolicy_SensitiveReadsAndOwnWrites(t *testing.T) {
	c, ctx := start(t), testContext(t)
	auditor := c.as(t, "auditor", "system:masters")
	const pod = "/api/v1/namespaces/default/pods/none"
	// These come first: once the records that are wanted have been written, theirs would have been too.
	get(t, auditor, http.MethodGet, pod)
	unwanted := []string{"auditor get pods/", "system:apiserver list secrets/", "system:tripod:test list secrets/", "system:apiserver update namespaces/status"}
	const pack, put = sitebackup.GatewayPath + "a/data/b", sitebackup.DirectoryPath + "put"
	node := c.as(t, "system:node:audited", "system:nodes")
	get(t, node, http.MethodPost, pack)
	get(t, auditor, http.MethodPost, put)
	unwanted = append(unwanted, "system:node:audited post "+pack, "auditor post "+put)
	own := client(t, c.server.LoopbackConfig())
	if _, err := own.CoreV1().Secrets("default").List(ctx, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	internal := client(t, c.server.LoopbackConfigAs("system:tripod:test"))
	if _, err := internal.CoreV1().Secrets("default").List(ctx, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	ns, err := own.CoreV1().Namespaces().Get(ctx, "default", metav1.GetOptions{})
	if err == nil {
		_, err = own.CoreV1().Namespaces().UpdateStatus(ctx, ns, metav1.UpdateOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}

	get(t, node, http.MethodDelete, pack)
	want := []string{"system:node:audited delete " + pack}
	for path, record := range map[string]string{
		pod + "/exec": "get pods/exec", pod + "/attach": "get pods/attach", pod + "/portforward": "get pods/portforward", pod + "/proxy/": "get pods/proxy",
		"/api/v1/namespaces/default/services/none/proxy/": "get services/proxy", "/api/v1/nodes/none/proxy/": "get nodes/proxy",
		"/api/v1/namespaces/default/secrets": "list secrets/", "/api/v1/namespaces/default/secrets/none": "get secrets/",
		apiserver.PathSetup: "get " + apiserver.PathSetup,
	} {
		get(t, auditor, http.MethodGet, path)
		want = append(want, "auditor "+record)
	}
	if _, err := own.CoreV1().PodTemplates("default").Create(ctx, &corev1.PodTemplate{ObjectMeta: metav1.ObjectMeta{GenerateName: "audited-"},
		Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}}}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := internal.CoreV1().Secrets("default").Create(ctx, secret("by-internal-user", "x"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	want = append(want, "system:apiserver create podtemplates/", "system:tripod:test create secrets/")

	var got []string
	poll.UntilNoError(t, within, "the audit records", func() error {
		log, err := os.ReadFile(c.auditLog)
		if err != nil {
			return err
		}
		got = nil
		for line := range bytes.Lines(log) {
			var e auditv1.Event
			if err := json.Unmarshal(line, &e); err != nil {
				return err
			}
			object := e.RequestURI
			if e.ObjectRef != nil {
				object = e.ObjectRef.Resource + "/" + e.ObjectRef.Subresource
			}
			got = append(got, e.User.Username+" "+e.Verb+" "+object)
		}
		if missing := slices.DeleteFunc(slices.Clone(want), func(w string) bool { return slices.Contains(got, w) }); len(missing) > 0 {
			return fmt.Errorf("missing: %q", missing)
		}
		return nil
	})
	for _, record := range unwanted {
		if slices.Contains(got, record) {
			t.Errorf("got the record %q, want none", record)
		}
	}
}

func TestCSR_SourceAddressIsRecorded(t *testing.T) {
	c, ctx := start(t), testContext(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	got, err := c.admin(t).CertificatesV1().CertificateSigningRequests().Create(ctx, &certv1.CertificateSigningRequest{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "source-"},
		Spec: certv1.CertificateSigningRequestSpec{
			Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), SignerName: "example.com/test", Usages: []certv1.KeyUsage{certv1.UsageClientAuth},
			Extra: map[string]certv1.ExtraValue{apiserver.SourceAddressKey: {"192.0.2.99"}},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	// The client is on the server's own host, so the advertised address stands for it.
	if source := got.Spec.Extra[apiserver.SourceAddressKey]; !slices.Equal(source, []string{"192.0.2.1"}) {
		t.Errorf("got the source %q, want 192.0.2.1", source)
	}
}
