package diskprovisioner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/disks"
)

// Nodes is a client for the disk drivers of the nodes. An error from a node's driver is a gRPC status. After any other
// error, the outcome on the node is unknown.
type Nodes interface {
	// Pools returns the pools of a node.
	Pools(ctx context.Context, node string) ([]disks.Pool, error)
	// Volumes returns all volumes on a node's disks, except those in unavailable pools.
	Volumes(ctx context.Context, node string) ([]disks.VolumeInfo, error)
	// Call invokes one of disks.Methods on a node.
	Call(ctx context.Context, node, method string, request, response proto.Message) error
	// Trash returns the deleted volumes of a node.
	Trash(node string) disks.Trash
}

// Proxy returns a client that reaches the nodes through the API server's node proxy.
func Proxy(api rest.Interface) Nodes { return nodeProxyClient{api} }

type nodeProxyClient struct{ api rest.Interface }

func (p nodeProxyClient) Pools(ctx context.Context, node string) ([]disks.Pool, error) {
	var all disks.Pools
	err := p.get(ctx, node, "pools", &all)
	return all.Pools, err
}

func (p nodeProxyClient) Volumes(ctx context.Context, node string) ([]disks.VolumeInfo, error) {
	var all disks.Volumes
	err := p.get(ctx, node, "volumes", &all)
	return all.Volumes, err
}

func (p nodeProxyClient) get(ctx context.Context, node, what string, into any) error {
	raw, err := readResponse(node, p.api.Get().Resource("nodes").Name(node).SubResource("proxy").Suffix("disks", what).Do(ctx))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return fmt.Errorf("%s of node %s: %w", what, node, err)
	}
	return nil
}

func (p nodeProxyClient) post(ctx context.Context, node, path string, body []byte) ([]byte, error) {
	return readResponse(node, p.api.Post().Resource("nodes").Name(node).SubResource("proxy").Suffix("disks", path).
		SetHeader("Content-Type", "application/json").Body(body).Do(ctx))
}

func (p nodeProxyClient) Call(ctx context.Context, node, method string, request, response proto.Message) error {
	body, err := protojson.Marshal(request)
	if err != nil {
		return fmt.Errorf("%s for node %s: %w", method, node, err)
	}
	raw, err := p.post(ctx, node, method, body)
	if err != nil {
		return err
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(raw, response); err != nil {
		return fmt.Errorf("decode the response of node %s to %s: %w", node, method, err)
	}
	return nil
}

func (p nodeProxyClient) Trash(node string) disks.Trash { return nodeTrash{p, node} }

type nodeTrash struct {
	nodeProxyClient
	node string
}

func (t nodeTrash) Trashed(ctx context.Context) ([]disks.TrashedVolume, error) {
	var contents disks.TrashContents
	if err := t.get(ctx, t.node, "trash", &contents); err != nil {
		return nil, err
	}
	if contents.Problem != "" {
		return contents.Volumes, errors.New(contents.Problem)
	}
	return contents.Volumes, nil
}

func (t nodeTrash) MoveToTrash(ctx context.Context, handle string, binding disks.Binding) error {
	return t.send(ctx, disks.ActionMoveToTrash, disks.TrashRequest{Handle: handle, Binding: binding})
}

func (t nodeTrash) Undelete(ctx context.Context, handle string) error {
	return t.send(ctx, disks.ActionUndelete, disks.TrashRequest{Handle: handle})
}

func (t nodeTrash) Erase(ctx context.Context, handle string) error {
	return t.send(ctx, disks.ActionErase, disks.TrashRequest{Handle: handle})
}

func (t nodeTrash) send(ctx context.Context, action string, request disks.TrashRequest) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	_, err = t.post(ctx, t.node, "trash/"+action, body)
	return err
}

// readResponse returns the response body. It converts driver errors to a gRPC status, to distinguish them from
// transport errors.
func readResponse(node string, r rest.Result) ([]byte, error) {
	raw, err := r.Raw()
	if err == nil {
		return raw, nil
	}
	var driverErr disks.Error
	if json.Unmarshal(raw, &driverErr) == nil {
		if code, ok := grpcCodesByName[string(driverErr.Code)]; ok {
			return nil, status.Error(code, driverErr.Message)
		}
	}
	var api apierrors.APIStatus
	if errors.As(err, &api) && api.Status().Code == http.StatusNotFound {
		return nil, status.Errorf(codes.Unimplemented, "node %s does not serve local volumes: it does not run noded, or it is gone", node)
	}
	var proxyErr metav1.Status
	if json.Unmarshal(raw, &proxyErr) == nil && proxyErr.Message != "" {
		return nil, fmt.Errorf("request to node %s: %s", node, proxyErr.Message)
	}
	return nil, fmt.Errorf("request to node %s: %w", node, err)
}

var grpcCodesByName = func() map[string]codes.Code {
	m := map[string]codes.Code{}
	for c := codes.Canceled; c <= codes.Unauthenticated; c++ {
		m[c.String()] = c
	}
	return m
}()

// isDriverRefusal reports whether err means that the node definitely did not perform the request and left no partial result.
func isDriverRefusal(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.OutOfRange, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied,
		codes.ResourceExhausted, codes.FailedPrecondition, codes.Unimplemented:
		return true
	}
	return false
}

// isInvalidRequest reports whether err rejects the request itself, so that every other node would reject it too.
func isInvalidRequest(err error) bool {
	c := status.Code(err)
	return c == codes.InvalidArgument || c == codes.OutOfRange
}

// errorMessage returns the text of an error without the gRPC prefix.
func errorMessage(err error) string {
	if s, ok := status.FromError(err); ok {
		return s.Message()
	}
	return err.Error()
}
