using Microsoft.Extensions.Hosting;

namespace Firecloud.Host.Commands;

/// <summary>Stops the node's host when the process receives a termination signal.</summary>
internal sealed class SignalLifetime : IHostLifetime, IDisposable
{
    private readonly EndSignals _end = new();

    public SignalLifetime(IHostApplicationLifetime host) =>
        _ = _end.Asked.ContinueWith(_ => host.StopApplication(), TaskScheduler.Default);

    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _end.Dispose();
}
