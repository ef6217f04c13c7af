package supply

import (
	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes that add items. Package intake replaces their handlers with one that verifies signatures.
var (
	AddRoute = defineRoute[[]Item, *hostapi.None]("POST", "add", "Added files to the supply")
	// AddToSuitesRoute is the same as AddRoute. 0.2.0 calls it.
	AddToSuitesRoute = defineRoute[[]Item, *hostapi.None]("POST", "add-to-suites", "Added packages to the supply")
	SubmissionRoute  = defineRoute[hostapi.Raw, *hostapi.None]("POST", AddVerifiedRoute, "Added files to the supply")
)

// BlobStoreRoute returns the status of one peer's blob store.
var BlobStoreRoute = defineRoute[hostapi.None, BlobStoreStatus]("GET", "shelf", hostapi.NotRecorded)

var (
	statusRoute           = defineRoute[hostapi.None, Status]("GET", "status", hostapi.NotRecorded)
	inventoryRoute        = defineRoute[hostapi.None, inventory.Inventory]("GET", "inventory", hostapi.NotRecorded)
	hostReleasesRoute     = defineRoute[hostapi.None, []string]("GET", "host-releases", hostapi.NotRecorded)
	removeRoute           = defineRoute[[]string, []string]("POST", "remove", "Removed files from the supply")
	forceRemoveRoute      = defineRoute[[]string, []string]("POST", "force-remove", "Removed files from the supply")
	keepRoute             = defineRoute[keepRequest, []string]("POST", "keep", "Changed which files the supply keeps")
	storeRevocationsRoute = defineRoute[hostapi.None, *hostapi.None]("POST", "store-revocations", "Stored the revoked signing keys")
	offerRoute            = defineRoute[map[digest.Digest]int64, map[digest.Digest]int64]("POST", "offer", hostapi.NotRecorded)
	putBlobRoute          = defineRoute[blobRequest, hostapi.None]("PUT", "blobs/{digest}", hostapi.NotRecorded)
	getBlobRoute          = defineRoute[blobRequest, hostapi.Raw]("GET", "blobs/{digest}", hostapi.NotRecorded)
)

// defineRoute adds a row of the supply's API. A change needs only a loaded store, because the supply gets a read index
// itself. A route whose response is *hostapi.None answers with null.
func defineRoute[Request, Response any](method, name, timeline string) hostapi.Route[Request, Response] {
	return hostapi.Define[Request, Response](hostapi.Spec{
		Method: method, Path: Path + name, Listener: hostapi.AdminSocket | hostapi.PeerAPI, Caller: hostapi.Peers,
		DryRun: name == "remove" || name == "force-remove",
		Store:  hostapi.NeedsLoadedStore, Timeline: timeline, Stream: true, OptionalBody: true, MaxRequestBytes: 256 << 20, MaxResponseBytes: 1 << 30,
		Errors: hostapi.ErrorFormat{PlainText: true, Status: Code, UsesNotFound: name != "offer" && name != "shelf"},
	})
}

type blobRequest struct {
	Digest digest.Digest `path:"digest"`
}
