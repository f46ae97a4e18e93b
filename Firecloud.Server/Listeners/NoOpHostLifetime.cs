using Microsoft.Extensions.Hosting;

namespace Firecloud.Server.Listeners;

/// <summary>
/// A host lifetime that does not handle signals. The embedded servers use it, because the node handles signals and stops the
/// servers itself.
/// </summary>
internal sealed class NoOpHostLifetime : IHostLifetime
{
    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}
