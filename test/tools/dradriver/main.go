// Command dradriver is a DRA driver for the end-to-end tests. It does not use the API; the test publishes its
// ResourceSlice. Each ResourceClaim gets one device with every edit that CRI can express: the variable CLAIM,
// /dev/claimed, the host's /etc/hostname mounted at /claimed, and the group 4242. A ResourceClaim with "hook" in its
// name also gets a hook.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"

	"google.golang.org/grpc"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

const (
	name            = "dra.tripod.test"
	socket          = "/var/lib/kubelet/plugins_registry/" + name + ".sock"
	cdiSpecTemplate = `cdiVersion: 0.7.0
kind: ` + name + `/device
devices:
- name: %q
  containerEdits:
    env: [CLAIM=%s]
    deviceNodes: [{path: /dev/claimed, hostPath: /dev/zero}]
    mounts: [{hostPath: /etc/hostname, containerPath: /claimed, options: [ro, bind]}]
    additionalGids: [4242]
`
)

type driver struct {
	drapb.UnimplementedDRAPluginServer
	registration.UnimplementedRegistrationServer
}

func main() {
	_ = os.Remove(socket) // left by a previous run
	l, err := net.Listen("unix", socket)
	if err != nil {
		log.Fatal(err)
	}
	s := grpc.NewServer()
	drapb.RegisterDRAPluginServer(s, driver{})
	registration.RegisterRegistrationServer(s, driver{})
	log.Fatal(s.Serve(l))
}

func (driver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.DRAPlugin, Name: name, SupportedVersions: []string{drapb.DRAPluginService}}, nil
}

func (driver) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	log.Println("registered:", s.PluginRegistered, s.Error)
	return &registration.RegistrationStatusResponse{}, nil
}

func cdiSpecPath(c *drapb.Claim) string { return "/var/run/cdi/" + name + "-" + c.Uid + ".yaml" }

func (driver) NodePrepareResources(_ context.Context, r *drapb.NodePrepareResourcesRequest) (*drapb.NodePrepareResourcesResponse, error) {
	out := &drapb.NodePrepareResourcesResponse{Claims: map[string]*drapb.NodePrepareResourceResponse{}}
	for _, c := range r.Claims {
		text := fmt.Sprintf(cdiSpecTemplate, c.Uid, c.Name)
		if strings.Contains(c.Name, "hook") {
			text += "    hooks: [{hookName: createContainer, path: /bin/true}]\n"
		}
		if err := os.WriteFile(cdiSpecPath(c), []byte(text), 0o644); err != nil {
			return nil, err
		}
		out.Claims[c.Uid] = &drapb.NodePrepareResourceResponse{Devices: []*drapb.Device{{PoolName: "pool", DeviceName: "device", CdiDeviceIds: []string{name + "/device=" + c.Uid}}}}
	}
	return out, nil
}

func (driver) NodeUnprepareResources(_ context.Context, r *drapb.NodeUnprepareResourcesRequest) (*drapb.NodeUnprepareResourcesResponse, error) {
	out := &drapb.NodeUnprepareResourcesResponse{Claims: map[string]*drapb.NodeUnprepareResourceResponse{}}
	for _, c := range r.Claims {
		if err := os.Remove(cdiSpecPath(c)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		out.Claims[c.Uid] = &drapb.NodeUnprepareResourceResponse{}
	}
	return out, nil
}
