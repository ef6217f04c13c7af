package localserver

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// FailureOf explains the error of a request to the peers.
func FailureOf(err error) consoleapi.Failure {
	switch code := statusCode(err); {
	case errors.Is(err, hostapi.ErrUnsupported):
		return consoleapi.Failure{Reason: consoleapi.ReasonUnsupported, Message: "The peers run a release without the console. Upgrade Tripod, or use `kubectl tripod report`."}
	case code == http.StatusUnauthorized:
		return consoleapi.Failure{
			Reason:  consoleapi.ReasonCredential,
			Message: "Your credential has expired or was revoked. Run `kubectl tripod login` or renew the kubeconfig, and start the console again.",
		}
	case code == http.StatusForbidden && strings.Contains(err.Error(), "/tripod/v1/"): // An older release lacks the role for the path.
		return consoleapi.Failure{
			Reason:  consoleapi.ReasonForbidden,
			Message: messageOf(err) + ". Ask an administrator whether all peers have been upgraded.",
		}
	case code == http.StatusForbidden:
		return consoleapi.Failure{Reason: consoleapi.ReasonForbidden, Message: messageOf(err)}
	case code == http.StatusBadRequest, code == http.StatusNotFound:
		return consoleapi.Failure{Reason: consoleapi.ReasonInvalid, Message: messageOf(err)}
	}
	return consoleapi.Failure{Reason: consoleapi.ReasonUnreachable, Message: "No peer answers: " + messageOf(err) + ". If this lasts, run `controld status` on a peer."}
}

// statusCode returns 0 if err is not an answer of a server.
func statusCode(err error) int {
	if status, ok := errors.AsType[*hostapi.StatusError](err); ok {
		return status.Code
	}
	return 0
}

// messageOf extracts the message if the error quotes a Kubernetes Status.
func messageOf(err error) string {
	var status metav1.Status
	if json.NewDecoder(strings.NewReader(err.Error())).Decode(&status) == nil && status.Message != "" {
		return status.Message
	}
	return err.Error()
}
