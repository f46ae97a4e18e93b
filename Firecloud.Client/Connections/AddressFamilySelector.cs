// An actor system has one socket and therefore one address family, which cannot change later. If the seeds have addresses in both
// families, only a response proves that a family works, because a firewall may drop datagrams without reporting an error.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Dispatch;
using Firecloud.Common.Addresses;
using Firecloud.Common.Dispatching;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>Creates a client's actor system on IPv4 or IPv6, depending on which of them reaches a seed node.</summary>
/// <param name="seeds">The addresses that the application specified.</param>
/// <param name="createSystem">A function that creates an actor system on a local address.</param>
internal sealed class AddressFamilySelector(IReadOnlyList<Member> seeds, Func<IPAddress, ActorSystem> createSystem)
{
    private const int FallbackDelayMs = 300;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

#pragma warning disable RS0030 // This class blocks a thread of its own, because continuations could need the thread pool.
    /// <summary>
    /// Returns an actor system on the preferred address, unless a seed responds in the other family first. The method blocks, but
    /// does not wait for a response if the seeds have only one family.
    /// </summary>
    /// <param name="preferredSeed">The seed whose route determines the local address to try first.</param>
    /// <param name="stop">A token that ends the wait for a response. The method still returns an actor system.</param>
    /// <exception cref="NoRouteException">The preferred seed cannot be resolved, or there is no route to it.</exception>
    /// <exception cref="FirecloudException">The actor system cannot start on the preferred address.</exception>
    public ActorSystem Select(Member preferredSeed, CancellationToken stop)
    {
        var preferred = ClientSystem.FindLocalAddress(preferredSeed);
        var first = createSystem(preferred);
        if (seeds.All(seed => IPAddress.TryParse(seed.Host, out var literal) && literal.AddressFamily == preferred.AddressFamily))
            return first;
        var lookup = new Task<IPAddress?>(() => FindOtherFamily(preferred.AddressFamily), TaskCreationOptions.LongRunning);
        lookup.Start(TaskScheduler.Default);
        using var decided = CancellationTokenSource.CreateLinkedTokenSource(stop);
        try
        {
            var response = WaitForSeedAsync(first, decided.Token);
            if (Task.WaitAny([response, lookup], stop) == 0 || lookup.Result is not { } other)
                return first;
            if (Task.WaitAny([response], FallbackDelayMs, stop) == 0)
                return first;
            var second = createSystem(other);
            Task[] responses = [response, WaitForSeedAsync(second, decided.Token)]; // Both end when the wait is stopped.
            var isSecondFaster = Task.WaitAny(responses, CancellationToken.None) == 1;
            _ = (isSecondFaster ? first : second).Terminate();
            return isSecondFaster ? second : first;
        }
        catch (Exception e) when (e is OperationCanceledException or FirecloudException)
        {
            return first;
        }
        finally
        {
            decided.Cancel();
        }
    }
#pragma warning restore RS0030

    // Returns the local address from which the first seed with an address in the other family is reached, or null.
    private IPAddress? FindOtherFamily(AddressFamily tried)
    {
        var family = tried == AddressFamily.InterNetwork ? AddressFamily.InterNetworkV6 : AddressFamily.InterNetwork;
        foreach (var seed in seeds)
        {
            try
            {
                return ClientSystem.FindLocalAddress(HostNames.Resolve(seed.Host, family), seed.Port);
            }
            catch (Exception e) when (e is SocketException or ArgumentException)
            {
                // This seed is not reachable in the family.
            }
        }
        return null;
    }

    // The wait starts on the worker that also completes its tasks. See WorkerCompletion.Follow for the reason.
    private Task WaitForSeedAsync(ActorSystem system, CancellationToken stop)
    {
        var wait = new Task<Task>(() => Task.WhenAny(seeds.Select(seed => WaitForNodeAsync(system, seed, stop))).Unwrap());
        Workers.Of(system.Scheduler).Queue(new ActionRunnable(() => wait.RunSynchronously(TaskScheduler.Default)));
        return wait.Unwrap();
    }

    private static async Task WaitForNodeAsync(ActorSystem system, Member seed, CancellationToken stop)
    {
        while (await SeedNodes.DiscoverAsync(system, seed).WaitAsync(stop).ConfigureAwait(false) is null)
            await Task.Delay(RetryDelay, Workers.Of(system.Scheduler).Timers, stop).ConfigureAwait(false);
    }
}
