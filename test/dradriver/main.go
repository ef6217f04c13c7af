// Command dradriver is a driver of resource claims for the end-to-end tests. It needs no API: whoever
// runs it publishes its ResourceSlice. Each claim gets one device, with all that CRI can say:
// a variable CLAIM, /dev/claimed, the host's /etc/hostname as /claimed, and the group 4242.
// A claim with "hook" in its name gets a hook too.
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
	name   = "dra.tripod.test"
	socket = "/var/lib/kubelet/plugins_registry/" + name + ".sock"
	spec   = `cdiVersion: 0.7.0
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
	_ = os.Remove(socket) // of the last one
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

func file(c *drapb.Claim) string { return "/var/run/cdi/" + name + "-" + c.Uid + ".yaml" }

func (driver) NodePrepareResources(_ context.Context, r *drapb.NodePrepareResourcesRequest) (*drapb.NodePrepareResourcesResponse, error) {
	out := &drapb.NodePrepareResourcesResponse{Claims: map[string]*drapb.NodePrepareResourceResponse{}}
	for _, c := range r.Claims {
		text := fmt.Sprintf(spec, c.Uid, c.Name)
		if strings.Contains(c.Name, "hook") {
			text += "    hooks: [{hookName: createContainer, path: /bin/true}]\n"
		}
		if err := os.WriteFile(file(c), []byte(text), 0o644); err != nil {
			return nil, err
		}
		out.Claims[c.Uid] = &drapb.NodePrepareResourceResponse{Devices: []*drapb.Device{{PoolName: "pool", DeviceName: "device", CdiDeviceIds: []string{name + "/device=" + c.Uid}}}}
	}
	return out, nil
}

func (driver) NodeUnprepareResources(_ context.Context, r *drapb.NodeUnprepareResourcesRequest) (*drapb.NodeUnprepareResourcesResponse, error) {
	out := &drapb.NodeUnprepareResourcesResponse{Claims: map[string]*drapb.NodeUnprepareResourceResponse{}}
	for _, c := range r.Claims {
		if err := os.Remove(file(c)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		out.Claims[c.Uid] = &drapb.NodeUnprepareResourceResponse{}
	}
	return out, nil
}
