// Requests to the local server of `kubectl tripod console`.

// Any site can link to the console with a wrong token, so a token replaces the stored one only after it was accepted.
let offeredToken = null;

function offerToken(token) {
  if (/^[\x21-\x7e]+$/.test(token)) offeredToken = token;
}

// RequestFailure has a reason and a message, like consoleapi.Failure.
class RequestFailure extends Error {
  constructor({reason, message}) {
    super(message);
    this.reason = reason;
  }
}

function asFailure(error) {
  if (error instanceof RequestFailure) return error;
  const problem = error.name === 'TimeoutError' ? 'did not answer in time' : 'does not answer';
  return new RequestFailure({reason: 'local', message: `The console's server on this machine ${problem}. Check that \`kubectl tripod console\` is still running.`});
}

// request returns a response with the status 200, or throws.
async function request(path, parameters, signal) {
  const offered = offeredToken;
  const headers = {Authorization: `Bearer ${offered ?? readStored('token') ?? ''}`};
  const response = await fetch(`${path}?${queryString(parameters)}`, {headers, signal, cache: 'no-store'});
  const failure = response.ok ? null : new RequestFailure(await response.json());
  if (offered && offered === offeredToken) {
    if (failure?.reason === 'token') {
      offeredToken = null;
      return request(path, parameters, signal);
    }
    if (writeStored('token', offered)) offeredToken = null;
  }
  if (failure) throw failure;
  return response;
}

const pause = duration => new Promise(resolve => setTimeout(resolve, duration));
