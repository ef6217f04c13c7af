package health

// ImportHeld is the code for namespaces that `controld import` has copied.
var ImportHeld = define(Definition{
	Code: "import-held", Severity: SeverityWarning, Title: "Imported namespaces have not been started",
	NextStep: "Stop their applications in the old cluster, copy the data into the volumes that are still empty, and run `controld import start`.",
	Page:     "install/migration.md#move-an-application",
})
