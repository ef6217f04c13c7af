// Command csinode is the CSI node plugin of the fencing tests. It mounts the tests' storage server with sshfs, and
// registers with the node agent without a sidecar. The environment variable NODE holds the node's name.
package main

import (
	"context"
	"errors"
	"io/fs"
	"log"
	"net"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

const (
	driverName = "shared.tripod.test"
	socket     = "/var/lib/kubelet/plugins_registry/" + driverName + ".sock"
)

func main() {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Fatal(err)
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	registration.RegisterRegistrationServer(server, registrar{})
	csi.RegisterNodeServer(server, &nodeServer{node: os.Getenv("NODE"), clients: map[string]*sshfsClient{}})
	log.Fatal(server.Serve(listener))
}

type registrar struct {
	registration.UnimplementedRegistrationServer
}

func (registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: driverName, Endpoint: socket, SupportedVersions: []string{"1.0.0"}}, nil
}

func (registrar) NotifyRegistrationStatus(_ context.Context, status *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	log.Print("registration: ", status)
	return &registration.RegistrationStatusResponse{}, nil
}
