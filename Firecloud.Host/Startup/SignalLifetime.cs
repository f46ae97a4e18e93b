using Firecloud.Common.Runtime;
using Firecloud.Host.Shell;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Host.Startup;

/// <summary>Reloads the credentials on SIGHUP, and stops the node's host on the other termination signals.</summary>
/// <remarks>For the dev command and on Windows, SIGHUP means that the terminal has closed, so it stops the host.</remarks>
internal sealed class SignalLifetime : IHostLifetime, IDisposable
{
    private readonly ShutdownSignals _signals;

    public SignalLifetime(IHostApplicationLifetime host, NodeService? node = null) =>
        _signals = new ShutdownSignals(signal =>
        {
            if (signal == Libc.SigHup && node is not null && !OperatingSystem.IsWindows())
                _ = Task.Run(node.Reload);
            else
                _ = Task.Run(host.StopApplication);
        });

    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _signals.Dispose();
}
