package server

import (
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statuszv1beta1 "k8s.io/apiserver/pkg/server/statusz/api/v1beta1"
	"k8s.io/component-base/version"
)

// statusz serves the version and the uptime, as text or as Kubernetes' Statusz in JSON. Upstream's handler is not used,
// because it would link much of the API server into noded.
func (s *Server) statusz(w http.ResponseWriter, r *http.Request) {
	status := statuszv1beta1.Statusz{
		TypeMeta:      metav1.TypeMeta{APIVersion: statuszv1beta1.SchemeGroupVersion.String(), Kind: "Statusz"},
		ObjectMeta:    metav1.ObjectMeta{Name: "noded"},
		StartTime:     metav1.NewTime(s.started),
		UptimeSeconds: int64(time.Since(s.started).Seconds()),
		GoVersion:     runtime.Version(),
		BinaryVersion: strings.TrimPrefix(version.Get().GitVersion, "v"),
		Paths:         []string{"/configz", "/healthz", "/metrics", "/pods"},
	}
	if accept := r.Header.Get("Accept"); strings.Contains(accept, "application/json") && strings.Contains(accept, "as=Statusz") {
		writeJSON(w, status)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprintf(w, "noded statusz\n\nStarted: %s\nUp: %s\nGo version: %s\nBinary version: %s\nPaths: %s\n",
		s.started.UTC().Format(time.RFC3339), time.Duration(status.UptimeSeconds)*time.Second, status.GoVersion, status.BinaryVersion, strings.Join(status.Paths, " "))
}
