package apiserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/healthz"
	"k8s.io/apiserver/pkg/storage/etcd3/metrics"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	aggregatorapiserver "k8s.io/kube-aggregator/pkg/apiserver"
	"k8s.io/kubernetes/cmd/kube-apiserver/app"
	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"
	"k8s.io/kubernetes/pkg/controlplane/reconcilers"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/clientcert"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/coalesce"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/crdcodec"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/customwrites"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/handshake"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/nodestream"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/openapidocs"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/storage"
	"github.com/tripod-cluster/tripod/internal/kube/intern"
	"github.com/tripod-cluster/tripod/internal/kubelog"
)

// Server is the Kubernetes API of one peer.
type Server struct {
	settings    *settings
	options     options.CompletedOptions
	generic     *genericapiserver.Config
	backend     *storage.Backend
	front       *aggregatorapiserver.APIAggregator
	loopback    *loopback
	internal    internalUsers
	alike       intern.Objects
	resources   builtInResources
	gate        *startupGate
	direct      *directAPI
	sessions    *watchSessions
	revocations revocations
	toNodes     nodestream.Transports
	endStreams  context.CancelFunc
	ready       chan struct{} // closed when the start-up hooks have been started
	wasReady    atomic.Bool   // the last result of Ready
	once        sync.Once

	anonymousPaths []string
}

// New builds the API server and binds its port, but answers nothing before Run.
// The store must have a leader and EtcdSocket must be served.
func New(c Config) (*Server, error) {
	s, err := c.complete()
	if err != nil {
		return nil, err
	}
	kubelog.RedirectToDefault()
	backend, err := storage.New(storage.Options{Store: s.Store, Proposer: s.Proposer, Leaser: s.Leaser, MayBePartitioned: s.MayBePartitioned, MayBeSlow: s.MayBeSlow, Schemes: schemes, FenceCreates: s.fencesCreates()})
	if err != nil {
		return nil, err
	}
	server := &Server{settings: s, backend: backend, internal: newInternalUsers(), ready: make(chan struct{})}
	if err := server.build(); err != nil {
		return nil, fmt.Errorf("build the API server: %w", err)
	}
	return server, nil
}

// build is upstream's start with our storage put under it.
func (s *Server) build() error {
	o, err := buildOptions(s.settings)
	if err != nil {
		return err
	}
	// Upstream's own loopback clients would log the deprecation of every API
	// that they read.
	rest.SetDefaultWarningHandler(rest.NoWarnings{})
	if o.InformerName, err = cache.NewInformerName("kube-apiserver"); err != nil {
		return fmt.Errorf("name the informers: %w", err)
	}
	completed, err := o.Complete(context.Background())
	if err != nil {
		return fmt.Errorf("complete the options: %w", err)
	}
	if errs := completed.Validate(); len(errs) > 0 {
		return fmt.Errorf("validate the options: %w", errors.Join(errs...))
	}
	s.options = completed
	if s.anonymousPaths, err = readAnonymousPaths(authenticationFile(s.settings)); err != nil {
		return fmt.Errorf("read the authentication configuration: %w", err)
	}
	if s.toNodes, err = nodestream.AdaptTransports(nodestream.Files(o.KubeletConfig.TLSClientConfig)); err != nil {
		return err
	}
	var config *app.Config
	addInformers := func(f informers.SharedInformerFactory) { addDirectInformers(f, &s.resources) }
	if config, s.loopback, err = buildUpstreamConfig(completed, addInformers); err != nil {
		return err
	}
	if err := customize(config, s.settings, s.backend); err != nil {
		return err
	}
	s.generic = config.KubeAPIs.ControlPlane.Generic
	s.generic.RESTOptionsGetter = s.resources.capture(s.generic.RESTOptionsGetter)
	front := &config.Aggregator.GenericConfig.Config
	front.Authentication.Authenticator = s.internal.wrapAuthenticator(recordCSRSource(front.Authentication.Authenticator, s.settings.AdvertiseAddress))
	if err := authenticatePeers(front, s.settings.PKI); err != nil {
		return err
	}
	s.revocations = rejectRevoked(front, config.KubeAPIs.ControlPlane.Generic, s.settings)
	usage := newMetricsAPI(config)
	if err := s.limitRequests(config); err != nil { // This precedes every filter that reads a body.
		return err
	}
	if err := installPreinstalledCRDs(front, s.settings.PreinstalledCRDs); err != nil {
		return fmt.Errorf("client of CRDs: %w", err)
	}
	installObservers(s.settings, front, s.generic, &config.ApiExtensions.GenericConfig.Config)
	inside(front, splice.Middleware)
	inside(front, withCachedDiscovery)
	inside(front, withCheaperWatches)
	inside(front, s.closeWhenCutOff)
	inside(front, s.withVersionHooks)
	var stopping context.Context
	stopping, s.endStreams = context.WithCancel(context.Background())
	inside(front, nodestream.Filter(stopping))
	s.gate = newStartupGate(front, config.KubeAPIs.ControlPlane.VersionedInformers, s.settings.HoldNodes)
	config.Aggregator.GenericConfig.SharedInformerFactory = &syncCachingFactory{SharedInformerFactory: s.gate.informers, started: s.gate.open}
	if before := s.settings.Before; before != nil {
		build := front.BuildHandlerChainFunc
		front.BuildHandlerChainFunc = func(api http.Handler, c *genericapiserver.Config) http.Handler { return before(build(api, c)) }
	}
	s.sessions = detachNodeRequests(front, s.settings.Handlers)
	router := newCachingRouter(s.generic)
	s.generic.SkipOpenAPIInstallation = true // openapidocs replaces it
	openapidocs.SetOperationNamer(s.generic.OpenAPIConfig, s.generic.OpenAPIV3Config)
	chain, err := config.Complete()
	if err != nil {
		return err
	}
	// Complete has put the loopback authenticator first, and its requests need the stack too.
	authenticate := withGrownStack(front.Authentication.Authenticator)
	front.Authentication.Authenticator = explainRevocations(authenticate)
	if s.front, err = app.CreateServerChain(chain); err != nil {
		return err
	}
	// The server of the built-in groups, which gets what the aggregator has no APIService for.
	kube, ok := s.front.GenericAPIServer.NextDelegate().(*genericapiserver.GenericAPIServer)
	if !ok {
		return fmt.Errorf("the aggregator's delegate has the unexpected type %T", s.front.GenericAPIServer.NextDelegate())
	}
	if err := s.wrapStartHooks(); err != nil {
		return err
	}
	kube.Handler.GoRestfulContainer.Router(router)
	if err := installCustomWrites(kube); err != nil {
		return err
	}
	if err := usage.install(s.front, kube, s.gate.informers, s.settings.PKI); err != nil {
		return fmt.Errorf("serve metrics.k8s.io: %w", err)
	}
	if s.direct, err = s.newDirectAPI(front, authenticate); err != nil {
		return err
	}
	if err := openapidocs.Install(kube.Handler.NonGoRestfulMux, kube.Handler.GoRestfulContainer.RegisteredWebServices(), s.generic.OpenAPIConfig, s.generic.OpenAPIV3Config); err != nil {
		return err
	}
	for path, h := range s.settings.Handlers {
		if mux := s.front.GenericAPIServer.Handler.NonGoRestfulMux; strings.HasSuffix(path, "/") {
			mux.UnlistedHandlePrefix(path, h)
		} else {
			mux.Handle(path, h)
		}
	}
	return s.shareCaches()
}

// shareCaches is for those that grow with a cluster, among the ones that upstream has anyway.
func (s *Server) shareCaches() error {
	core := s.gate.informers.Core().V1()
	for _, i := range []cache.SharedIndexInformer{
		core.Nodes().Informer(), core.ServiceAccounts().Informer(), core.Services().Informer(),
		core.PersistentVolumes().Informer(), s.gate.informers.Discovery().V1().EndpointSlices().Informer(),
	} {
		if err := i.SetTransform(s.Share); err != nil {
			return fmt.Errorf("set up object sharing between the informer caches: %w", err)
		}
	}
	return core.Secrets().Informer().SetTransform(func(o any) (any, error) { return s.Share(withoutUnreadData(o)) })
}

// inside puts a filter behind all of upstream's, authorization the last of them.
func inside(c *genericapiserver.Config, filter func(http.Handler) http.Handler) {
	build := c.BuildHandlerChainFunc
	c.BuildHandlerChainFunc = func(api http.Handler, c *genericapiserver.Config) http.Handler { return build(filter(api), c) }
}

// closeWhenCutOff has a client whose watch is refused open a new connection, which can reach another peer. It would
// otherwise retry over the same one for as long as the partition lasts.
func (s *Server) closeWhenCutOff(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if info, ok := request.RequestInfoFrom(r.Context()); ok && info.Verb == "watch" && s.backend.RefusesWatches() {
			w.Header().Set("Connection", "close") // in HTTP/2, net/http sends GOAWAY for it
		}
		next.ServeHTTP(w, r)
	})
}

// customize replaces, in upstream's finished configuration, what is ours.
func customize(config *app.Config, s *settings, backend *storage.Backend) error {
	kube := config.KubeAPIs.ControlPlane.Generic
	crd := config.ApiExtensions
	front := config.Aggregator.GenericConfig

	s.nodes.next = backend.Wrap(withSecretCipher(kube.RESTOptionsGetter, s.SecretCipher))
	kube.RESTOptionsGetter = &s.nodes
	crd.GenericConfig.RESTOptionsGetter = crdcodec.Wrap(backend.Wrap(crd.GenericConfig.RESTOptionsGetter))
	crd.ExtraConfig.CRDRESTOptionsGetter = customwrites.WithFastCodec(backend.Wrap(crd.ExtraConfig.CRDRESTOptionsGetter))
	front.RESTOptionsGetter = backend.Wrap(front.RESTOptionsGetter)
	metrics.SetStorageMonitorGetter(func() ([]metrics.Monitor, error) {
		return []metrics.Monitor{storeMonitor{s.Store}}, nil
	})

	crd.GenericConfig.AdmissionControl = admission.NewChainHandler(crd.GenericConfig.AdmissionControl, crdPathValidator{})
	holds := restoreHoldMutator{config.KubeAPIs.ControlPlane.VersionedInformers.Core().V1().Namespaces().Lister()}
	kube.AdmissionControl = admission.NewChainHandler(kube.AdmissionControl, restoredClaimMutator{}, holds, nodeFloorValidator{})
	inside(&front.Config, func(next http.Handler) http.Handler {
		return withAdmissionSkip(next, front.Authorization.Authorizer, front.Serializer)
	})

	v, err := newVersion(kube.EffectiveVersion, s.Version)
	if err != nil {
		return err
	}
	kube.EffectiveVersion, crd.GenericConfig.EffectiveVersion, front.EffectiveVersion = v, v, v

	if s.Also != nil {
		front.SecureServing.Listener = join(front.SecureServing.Listener, s.Also)
	}
	front.SecureServing.Listener = handshake.Limit(coalesce.Listener(front.SecureServing.Listener), 4*runtime.GOMAXPROCS(0))

	lasts := front.LongRunningFunc
	front.LongRunningFunc = func(r *http.Request, info *request.RequestInfo) bool {
		return lasts(r, info) || !info.IsResourceRequest && slices.ContainsFunc(s.Streams, func(path string) bool {
			return path == info.Path || strings.HasSuffix(path, "/") && strings.HasPrefix(info.Path, path)
		})
	}
	front.Authentication.Authenticator = clientcert.New(front.Authentication.Authenticator, front.SecureServing.ClientCA)

	client, err := kubernetes.NewForConfig(kube.LoopbackClientConfig)
	if err != nil {
		return fmt.Errorf("loopback client: %w", err)
	}
	installPodSecurity(config, s, client)
	if err := installFairness(&front.Config, kube, client); err != nil {
		return err
	}
	config.KubeAPIs.Extra.EndpointReconcilerConfig.Interval = peerInterval
	config.KubeAPIs.Extra.EndpointReconcilerConfig.Reconciler = reconcilers.NewLeaseEndpointReconciler(
		reconcilers.NewEndpointsAdapter(client.CoreV1(), client.DiscoveryV1()), newPeerLeases(backend, s.Leaser))

	// By the name that monitoring of any Kubernetes asks for.
	const store = "etcd"
	checks := []healthz.HealthChecker{named(store, backend.Healthy)}
	// A KMS plugin that is down makes Secrets unreadable: as upstream, this peer
	// is then not ready.
	if kms, ok := kube.ResourceTransformers.(healthz.HealthChecker); ok {
		checks = append(checks, kms)
	}
	parts := map[string]func() error{"etcd-0": backend.Healthy}
	maps.Copy(parts, s.Components)
	serveComponentStatuses(&front.Config, parts)
	for name, check := range s.ReadyChecks {
		checks = append(checks, named(name, check))
	}
	// Only the front's checks are asked. Its lists are copies of kube's that
	// may share memory. An absent leader must not restart the process, so livez
	// asks the local store alone.
	for _, c := range []*[]healthz.HealthChecker{&kube.LivezChecks, &kube.HealthzChecks, &crd.GenericConfig.LivezChecks, &crd.GenericConfig.HealthzChecks, &front.LivezChecks, &front.HealthzChecks} {
		*c = withoutLoopbackCheck(*c) // the front takes over what the others have
	}
	front.LivezChecks = append(front.LivezChecks, named(store, backend.Alive))
	front.ReadyzChecks = slices.Concat(front.ReadyzChecks, checks)
	front.HealthzChecks = slices.Concat(front.HealthzChecks, checks)
	return kube.AddPostStartHook(bootstrapHook, func(hook genericapiserver.PostStartHookContext) error {
		return ensureBootstrap(hook, s.Security.Hardened())
	})
}

func named(name string, check func() error) healthz.HealthChecker {
	return healthz.NamedCheck(name, func(*http.Request) error { return check() })
}

// Informers are the server's own, which it runs for its authorization and admission. Ask for more before Run.
// That of Secrets holds only the data of tokens.
func (s *Server) Informers() informers.SharedInformerFactory { return s.gate.informers }

// Share is the transform for other informers of this process: with it they hold the objects that the server's hold.
func (s *Server) Share(o any) (any, error) { return s.alike.Transform(o) }

// Run serves until ctx ends, and then stops gracefully: within ten seconds,
// whatever a client does. It returns the error that made it stop, or nil. A
// Server runs once.
func (s *Server) Run(ctx context.Context) error {
	err := errors.New("an API server runs only once")
	s.once.Do(func() { err = s.run(ctx) })
	return err
}

func (s *Server) run(ctx context.Context) error {
	s.sessions.running = ctx
	prepared, err := s.front.PrepareRun()
	if err != nil {
		return fmt.Errorf("prepare the API server: %w", err)
	}
	if err := s.replaceCRDOpenAPI(); err != nil {
		return fmt.Errorf("serve the OpenAPI documents of CRDs: %w", err)
	}
	s.generic.OpenAPIV3Config.Definitions = nil // This cache takes 6 MiB, and everything that reads it has been built.
	// The backend outlives the server's requests.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { s.backend.Run(background, max(s.settings.Compaction, 0)) })
	wg.Go(func() { followFiles(background, s.settings) })
	wg.Go(func() { s.gate.run(background) })
	wg.Go(func() { s.revocations.closeConnections(background) })
	defer wg.Wait()
	defer stop()
	s.loopback.Serve(background, s.front.GenericAPIServer.Handler)

	defer context.AfterFunc(ctx, s.endStreams)()
	done := make(chan error, 1)
	go func() { done <- prepared.Run(ctx) }()
	close(s.ready)
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("API server on port %d: %w", s.settings.Port, err)
		}
		return nil
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(stopLimit):
		return fmt.Errorf("API server still had requests in flight %s after shutdown began; aborting them", stopLimit)
	}
}

// Ready says whether this peer can serve: started, and with a store that has a
// leader. It is what readyz says, and
// takes at most two seconds.
func (s *Server) Ready() (err error) {
	select {
	case <-s.ready:
	default:
		return errors.New("not running yet")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	defer func() { s.wasReady.Store(err == nil) }()
	if !s.wasReady.Load() { // Callers poll while the server is not ready, which must not count as failed requests.
		if err := runReadyChecks(ctx, s.front.GenericAPIServer.Handler.NonGoRestfulMux); err != nil {
			return err
		}
	}
	c := s.LoopbackConfig()
	client, err := rest.HTTPClientFor(c)
	if err != nil {
		return fmt.Errorf("client of readyz: %w", err)
	}
	defer client.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Host+"/readyz?verbose", nil)
	if err != nil {
		return fmt.Errorf("request of readyz: %w", err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("no answer: %w", err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return fmt.Errorf("read the readyz response: %w", err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("checks fail: %s", failedChecks(string(body)))
	}
	return nil
}

// failedChecks are the names of the checks that readyz marks with [-].
func failedChecks(body string) string {
	var names []string
	for line := range strings.Lines(body) {
		if name, ok := strings.CutPrefix(line, "[-]"); ok {
			name, _, _ = strings.Cut(name, " ")
			names = append(names, name)
		}
	}
	if names == nil {
		return strings.TrimSpace(body)
	}
	return strings.Join(names, ", ")
}

// LoopbackConfig is a client configuration of the group system:masters for
// this process alone, with no rate limit of its own. The caller may change it.
func (s *Server) LoopbackConfig() *rest.Config {
	c := rest.CopyConfig(s.front.GenericAPIServer.LoopbackClientConfig)
	c.QPS, c.Burst = -1, 0
	c.Wrap(s.direct.wrapLoopback)
	return c
}

// Hardened reports whether the server runs with the settings of a hardened cluster.
func (s *Server) Hardened() bool { return s.settings.Security.Hardened() }

// Backend is the storage that the server's resources live in.
func (s *Server) Backend() *storage.Backend { return s.backend }
