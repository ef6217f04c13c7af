package siteconfig

import (
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// maxMessageBytes covers MaxBytes in base64.
const maxMessageBytes = 2 * MaxBytes

// The routes on the admin socket.
var (
	// SettingsRoute returns the site's settings with their secrets.
	SettingsRoute = hostapi.Define[hostapi.None, Site](hostapi.Spec{
		Method: "GET", Path: "/v1/site/settings", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	})
	// ChangeRoute sets the keys of its request, and leaves the others. It returns before the peers have applied them.
	ChangeRoute = hostapi.Define[Settings, Change](hostapi.Spec{
		Method: "POST", Path: "/v1/site/settings", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Changed the site's settings", DryRun: true, MaxRequestBytes: maxMessageBytes,
	})
	// ProgressRoute says how far the peers are with the settings. The socket is away while this peer restarts.
	ProgressRoute = hostapi.Define[hostapi.None, Progress](hostapi.Spec{
		Method: "GET", Path: "/v1/site/progress", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	})
	// ReloadRoute makes the edits in this peer's controld.yaml the site's values.
	ReloadRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/site/reload", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: hostapi.NotRecorded,
	})
)

// Site is the stored state of the settings.
type Site struct {
	Settings Settings `json:"settings"`
	// Disagreements are the keys without a value for the site. Setting one of them, even to its default, decides it.
	Disagreements []Disagreement `json:"disagreements,omitempty"`
}

// Disagreement is a key on which the peers' files differed when the site adopted them. Each peer uses its own value.
type Disagreement struct {
	Key string `json:"key"`
	// Values describes the value by peer name.
	Values map[string]string `json:"values"`
}

// Change is the result of a request that sets keys.
type Change struct {
	// Generation is that of the Record with the change.
	Generation int64 `json:"generation"`
	// Keys are those that have changed, and RestartKeys those among them for which the peers restart.
	Keys        []string `json:"keys,omitempty"`
	RestartKeys []string `json:"restartKeys,omitempty"`
}

// Progress says which peers run with the stored settings.
type Progress struct {
	Generation int64          `json:"generation"`
	Peers      []PeerProgress `json:"peers"`
	// Failure is the last change that was taken back, until the next change.
	Failure *Failure `json:"failure,omitempty"`
}

// PeerProgress is the state of one peer.
type PeerProgress struct {
	Name      string `json:"name"`
	Reachable bool   `json:"reachable"`
	// Applied is set if the peer runs with the stored settings.
	Applied    bool `json:"applied"`
	Restarting bool `json:"restarting,omitempty"`
	// Problem and Waiting say why the peer does not apply them yet. Only a Problem needs an operator.
	Problem string `json:"problem,omitempty"`
	Waiting string `json:"waiting,omitempty"`
}

// Failure is a change that was taken back, because a peer did not serve with it.
type Failure struct {
	// Generation is that of the Record with the old values.
	Generation int64     `json:"generation"`
	Keys       []string  `json:"keys"`
	Peer       string    `json:"peer"`
	Reason     string    `json:"reason"`
	Time       time.Time `json:"time"`
}

// ReportsPrefix, followed by a peer's ID, is the key of its Report. Reports are not encrypted.
const ReportsPrefix = "/tripod/site-reports/"

// Report is what a peer stores about itself.
type Report struct {
	Format int `json:"format"`
	// Generation is that of the last Record that the peer has read. It has applied all of it that needs no restart.
	Generation int64 `json:"generation"`
	Outdated   bool  `json:"outdated,omitempty"`
	Restarting bool  `json:"restarting,omitempty"`
	// Problem keeps an outdated peer from restarting until an operator acts, and Waiting only for a while.
	Problem string `json:"problem,omitempty"`
	Waiting string `json:"waiting,omitempty"`
	// NotInFile has the keys that were changed after the adoption, and that the peer's controld.yaml alone would not give.
	NotInFile []string `json:"notInFile,omitempty"`
}
