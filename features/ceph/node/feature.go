package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const (
	socket             = "/var/lib/kubelet/plugins/" + cephapi.Driver + "/csi.sock"
	startRetryInterval = 2 * time.Second
	checkInterval      = 30 * time.Second
)

// Config connects the driver to noded.
type Config struct {
	Node *feature.Node
	// API reaches a peer as this node.
	API hostapi.Target
	// CSIDrivers is the informer of those objects.
	CSIDrivers cache.SharedIndexInformer
	// Register tells the node agent about the driver's socket.
	Register func(ctx context.Context, socket string) error
}

// Client serves the driver once the cluster has Ceph.
type Client struct {
	Config
	attachments *attachments
	backups     backupDriver
	problems    atomic.Pointer[[]string]
}

// New returns a Client. It starts nothing.
func New(cfg Config) *Client {
	c := &Client{Config: cfg, attachments: &attachments{dir: runtimeDir, node: cfg.Node.Name, api: cfg.API, log: cfg.Node.Log, wake: make(chan struct{}, 1)}}
	c.backups = backupDriver{attachments: c.attachments, locks: new(disks.NameLocks)}
	c.problems.Store(new([]string))
	return c
}

// Feature runs the driver, and warns about volumes that pods cannot use.
func (c *Client) Feature() feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{feature.Forever("Ceph volumes", c.run)},
		Warnings: func() []health.Warning {
			return health.FromMessages(health.CephClientProblem, c.Node.Name, *c.problems.Load()...)
		},
	}
}

// awaitUse returns at once on a node that has served the driver before, because it must be able to unmount without the API.
func (c *Client) awaitUse(ctx context.Context) {
	if _, err := os.Stat(filepath.Dir(socket)); err == nil {
		return
	}
	ctx, found := context.WithCancel(ctx)
	defer found()
	_, _ = c.CSIDrivers.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(object any) { // It fails only when noded stops.
		if driver, ok := object.(*storagev1.CSIDriver); ok && driver.Name == cephapi.Driver {
			found()
		}
	}})
	<-ctx.Done()
}

func (c *Client) run(ctx context.Context) {
	for c.awaitUse(ctx); ctx.Err() == nil; delay.Sleep(ctx, startRetryInterval) {
		err := c.serve(ctx)
		if _, inUse, _ := c.CSIDrivers.GetStore().GetByKey(cephapi.Driver); inUse && ctx.Err() == nil {
			c.problems.Store(&[]string{"pods on this node cannot use volumes on Ceph: " + err.Error()})
		} else {
			c.problems.Store(new([]string))
		}
	}
}

// serve returns only with an error.
func (c *Client) serve(ctx context.Context) error {
	if err := ceph.FindPrograms(); err != nil {
		return err
	}
	listener, err := hostapi.ListenSocket(socket, 0o750)
	if err != nil {
		return err
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	server := grpc.NewServer()
	defer server.Stop()
	csi.RegisterNodeServer(server, &driver{attachments: c.attachments, serving: ctx})
	running.Go(func() { cancel(server.Serve(listener)) })
	running.Go(func() { c.attachments.runReleases(ctx) })
	running.Go(func() { c.attachments.runTrims(ctx) })
	running.Go(func() { c.backups.runCleanup(ctx) })
	if err := c.Register(ctx, socket); err != nil {
		return err
	}
	delay.Repeat(ctx, checkInterval, func() { c.checkClients(ctx) })
	return context.Cause(ctx)
}

func (c *Client) checkClients(ctx context.Context) {
	var problems []string
	all, err := c.attachments.list()
	if err := errors.Join(err, c.attachments.unmapStrays(ctx)); err != nil {
		problems = append(problems, err.Error())
	}
	for i := range all {
		if mounted, _ := mounts.Is(all[i].Target); !mounted || !all[i].Ready || all[i].Closing || all[i].Pool != cephapi.Shared {
			continue
		}
		c.attachments.killIfHungAndRevoked(ctx, &all[i])
		if err := c.attachments.check(ctx, &all[i]); err != nil {
			problems = append(problems, err.Error())
		}
	}
	c.problems.Store(&problems)
}
