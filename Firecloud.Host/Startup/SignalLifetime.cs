using Firecloud.Host.Shell;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Host.Startup;

/// <summary>Reloads the credentials on SIGHUP, and stops the node's host on the other termination signals.</summary>
internal sealed class SignalLifetime : IHostLifetime, IDisposable
{
    private readonly ShutdownSignals _signals;

    public SignalLifetime(IHostApplicationLifetime host, NodeService node) =>
        _signals = new ShutdownSignals(signal =>
            _ = signal == Libc.SigHup ? Task.Run(node.Reload) : Task.Run(host.StopApplication)
        );

    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _signals.Dispose();
}
