// Browsers refuse to start a Worker from file://, and the search of the site runs in one.
// There, this class runs the worker's script in a hidden frame instead.
class FrameWorker {
  onmessage = null;

  constructor(url) {
    this.frame = document.createElement("iframe");
    this.frame.hidden = true;
    this.frame.srcdoc = `<script src="${new URL(url, location.href)}"></script>`;
    this.loaded = new Promise((resolve) => this.frame.addEventListener("load", resolve));
    document.body.append(this.frame);
  }

  async postMessage(data) {
    await this.loaded;
    const scope = this.frame.contentWindow;
    scope.postMessage = (answer) => this.onmessage?.({ data: structuredClone(answer) });
    scope.dispatchEvent(new MessageEvent("message", { data: structuredClone(data) }));
  }

  terminate() {
    this.frame.remove();
  }
}

if (location.protocol === "file:") Object.assign(window, { Worker: FrameWorker });
