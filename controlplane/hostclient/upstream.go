package hostclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// GetText reads a page that upstream's API server serves, such as /readyz or /metrics.
func GetText(ctx context.Context, peer hostapi.Target, path string) (string, error) {
	route := hostapi.Route[hostapi.None, hostapi.Raw]{Spec: hostapi.Spec{Path: path, Listener: hostapi.PeerAPI}}
	response, err := hostapi.Open(ctx, peer, route, hostapi.None{})
	if status, ok := errors.AsType[*hostapi.StatusError](err); ok { // Its message would list every check of /readyz.
		return "", fmt.Errorf("GET %s returned %d %s", path, status.Code, http.StatusText(status.Code))
	}
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := inputlimit.Limits{Bytes: 256 << 20, NextStep: "check that peer"}.ReadAll(response.Body)
	return string(text), err
}
