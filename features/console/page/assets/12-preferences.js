// What the browser remembers: the time zone and the theme.

// A browser may refuse storage, for example to a file. The page then forgets these values when it is closed.
function readStored(name) {
  try {
    return localStorage.getItem(`tripod.${name}`);
  } catch {
    return null;
  }
}

function writeStored(name, value) {
  try {
    localStorage.setItem(`tripod.${name}`, value);
    return true;
  } catch {
    return false;
  }
}

const preferences = {zone: readStored('zone') ?? 'utc', theme: readStored('theme') ?? 'auto'};

function preferenceSelect(name, label, options) {
  return select(name, label, options, preferences[name], value => {
    preferences[name] = value;
    writeStored(name, value);
    render();
  });
}
