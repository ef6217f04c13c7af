// Command serve runs the test CSI driver in a DaemonSet pod. It registers with the node agent without a sidecar.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/tripod-cluster/tripod/test/tools/csidriver"
)

func main() {
	name := flag.String("name", "csi.tripod.test", "the driver's name")
	node := flag.String("node", os.Getenv("NODE"), "the node's name")
	dir := flag.String("dir", "/var/lib/csidriver", "directory for volumes; must have the same path on the host")
	root := flag.String("kubelet", "/var/lib/kubelet", "where the node's agent looks for drivers")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	d, err := csidriver.New(csidriver.Config{Name: *name, Node: *node, Dir: *dir, Die: func() { os.Exit(137) }})
	if err == nil {
		err = d.Serve(ctx, filepath.Join(*root, "plugins", *name, "csi.sock"), filepath.Join(*root, "plugins_registry", *name+"-reg.sock"))
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
