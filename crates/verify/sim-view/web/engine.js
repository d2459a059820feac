// Sends requests to the simulator, which runs either in the process that served the page or in a web worker.

/** The page's configuration and lessons, from `src/page.rs`. */
export const pageData = JSON.parse(document.getElementById("data").textContent);

/** The worker's code. It is passed as text, so it cannot use anything else in this file. */
function wasmWorker() {
  let module;
  let instance;

  async function call(request) {
    instance ??= await WebAssembly.instantiate(module, {});
    const { memory, reserve, address, length, respond, progress } = instance.exports;
    const buffer = () => {
      const [start, count] = [address(), length()];
      return new Uint8Array(memory.buffer, start, count);
    };
    const bytes = new TextEncoder().encode(JSON.stringify(request));
    reserve(bytes.length);
    buffer().set(bytes);
    try {
      respond();
      return JSON.parse(new TextDecoder().decode(buffer()));
    } catch (trap) {
      // A failed assertion destroys the run, so repeat the run up to the point where it failed.
      const panic = { at: progress(), message: new TextDecoder().decode(buffer()) || String(trap) };
      instance = null;
      if (request.kind !== "run" || request.panic) return { error: `the simulator crashed: ${panic.message}` };
      return call({ ...request, panic });
    }
  }

  async function compile(url) {
    const response = await fetch(url);
    if (!response.ok) throw new Error(`status ${response.status}`);
    return WebAssembly.compile(await response.arrayBuffer());
  }

  let queue = Promise.resolve();
  self.onmessage = ({ data: { url, request }, ports: [port] }) => {
    queue = queue.then(async () => {
      try {
        module ??= await compile(url);
        port.postMessage(await call(request));
      } catch (error) {
        port.postMessage({ error: `cannot load playground.wasm (${error.message}); this page needs a web server` });
      }
    });
  };
}

let worker;

function askWorker(request) {
  worker ??= new Worker(URL.createObjectURL(new Blob([`(${wasmWorker})()`], { type: "text/javascript" })));
  const { port1, port2 } = new MessageChannel();
  worker.postMessage({ url: new URL("playground.wasm", location.href).href, request }, [port2]);
  return new Promise((resolve) => (port1.onmessage = ({ data }) => resolve(data)));
}

async function askServer(request) {
  const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(request) };
  try {
    return await (await fetch("api", options)).json();
  } catch {
    return { error: "the playground's server is not responding; start it again with `cargo playground`" };
  }
}

/** Returns the engine's response, or throws an error that can be shown to the user. */
export async function askEngine(request) {
  const response = await (pageData.engine === "wasm" ? askWorker(request) : askServer(request));
  if (response.error) throw new Error(response.error);
  return response;
}
