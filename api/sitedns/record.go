package sitedns

import "fmt"

// Format is the number of the Record's format.
const Format = 1

// Record is how the store and the nodes keep the settings.
type Record struct {
	Format   int      `json:"format"`
	Settings Settings `json:"settings"`
}

// Open returns the validated settings. The zero Record has none.
func (r Record) Open() (Settings, error) {
	if r.Format > Format {
		return Settings{}, fmt.Errorf("the DNS settings have format %d, which is from a later release: upgrade this host", r.Format)
	}
	return r.Settings.Normalize()
}
