package upkeep

// Path is where a node asks for its Wish (GET, with the Tag that it has as ?after=) and leaves its Report (POST).
const Path = "/tripod/v1/upkeep"

// Wish is what the cluster wants of a host.
type Wish struct {
	// Tag is another when anything else is.
	Tag string `json:"tag,omitempty"`
	// Apt is nil while the supply has no package.
	Apt *Apt `json:"apt,omitempty"`
	// Images says that the supply has some.
	Images bool `json:"images,omitempty"`
	// Upgrading says that packages which were fetched may still be wanted.
	Upgrading bool   `json:"upgrading,omitempty"`
	Order     *Order `json:"order,omitempty"`
}

// Act is what an Order says.
type Act string

// The acts.
const (
	Look    Act = "look"    // see whether Install would work, and fetch what it and its way back need
	Install Act = "install" // install, and return to what was if the daemon does not serve then
	Reboot  Act = "reboot"
)

// Versions are those of packages, by their names.
type Versions map[string]string

// Order is carried out once.
type Order struct {
	ID  string `json:"id"`
	Act Act    `json:"act"`
	// Packages are to have these versions, where they are installed.
	Packages Versions `json:"packages,omitempty"`
	// System takes the supply's newer versions of all packages but Tripod's own.
	System bool `json:"system,omitempty"`
	// OneWay forbids the automatic rollback, because the new version writes a store that the installed one cannot read.
	OneWay bool `json:"oneWay,omitempty"`
}

// Report is what a host says of itself, and of its last Order.
type Report struct {
	// Installed are Tripod's own packages.
	Installed Versions `json:"installed"`
	// Problem says why apt is not set up.
	Problem string `json:"problem,omitempty"`

	Order  string `json:"order,omitempty"`
	Failed string `json:"failed,omitempty"`
	// Before are the packages that it changes, as they were, where the supply has these. OneWay are the others.
	Before Versions `json:"before,omitempty"`
	OneWay []string `json:"oneWay,omitempty"`
}

// Own are Tripod's packages.
var Own = []string{"controld", "kubectl", "noded"}
