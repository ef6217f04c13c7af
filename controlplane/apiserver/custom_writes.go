package apiserver

import (
	"fmt"

	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/customwrites"
)

// installCustomWrites installs the faster writes in the server of custom resources, which is builtIn's delegate.
func installCustomWrites(builtIn *genericapiserver.GenericAPIServer) error {
	extensions, ok := builtIn.NextDelegate().(*genericapiserver.GenericAPIServer)
	if !ok {
		return fmt.Errorf("the server of custom resources has the unexpected type %T", builtIn.NextDelegate())
	}
	return customwrites.Install(extensions.Handler.NonGoRestfulMux)
}
