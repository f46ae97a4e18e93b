using Microsoft.Extensions.Hosting;

namespace Firecloud.Host.Commands;

/// <summary>Stops the node's host when the process receives a termination signal.</summary>
internal sealed class SignalLifetime : IHostLifetime, IDisposable
{
    private readonly ShutdownSignals _signals = new();

    public SignalLifetime(IHostApplicationLifetime host) =>
        _ = _signals.ShutdownRequested.ContinueWith(_ => host.StopApplication(), TaskScheduler.Default);

    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _signals.Dispose();
}
