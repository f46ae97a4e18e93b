// An actor system has one socket and therefore one address family, which cannot change later. If the seeds have addresses in both
// families, only a response proves that a family works, because a firewall may drop datagrams without reporting an error.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Addresses;

namespace Firecloud.Client.Connections;

/// <summary>Creates a client's actor system on IPv4 or IPv6, depending on which of them reaches a seed node.</summary>
/// <param name="seeds">The addresses that the application specified.</param>
/// <param name="createSystem">A function that creates an actor system on a local address.</param>
internal sealed class AddressFamilySelector(IReadOnlyList<Member> seeds, Func<IPAddress, ActorSystem> createSystem)
{
    private static readonly TimeSpan FallbackDelay = TimeSpan.FromMilliseconds(300);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    private ActorSystem? _fallback;

    /// <summary>
    /// Returns an actor system on the preferred address, unless a seed responds in the other family first. The method does not
    /// wait for a response if the seeds have only one family. Call it only once.
    /// </summary>
    /// <param name="preferred">The local address to try first.</param>
    /// <param name="stop">A token that ends the wait for a response. The method still returns an actor system.</param>
    /// <exception cref="FirecloudException">The actor system cannot start on the preferred address.</exception>
    public async Task<ActorSystem> SelectAsync(IPAddress preferred, CancellationToken stop)
    {
        var first = createSystem(preferred);
        using var decided = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var fallback = TryOtherFamilyAsync(preferred.AddressFamily, decided.Token);
        if (!fallback.IsCompleted)
            await Task.WhenAny(fallback, WaitForSeedAsync(first, decided.Token)).ConfigureAwait(false);
        await decided.CancelAsync().ConfigureAwait(false);
        var (selected, unused) = await fallback.ConfigureAwait(false) ? (_fallback!, first) : (first, _fallback);
        if (unused is not null)
            await unused.Terminate().ConfigureAwait(false);
        return selected;
    }

    // Returns true if a seed has responded in the other family, and false if that family is unusable or the wait was cancelled.
    private async Task<bool> TryOtherFamilyAsync(AddressFamily tried, CancellationToken stop)
    {
        var family = tried == AddressFamily.InterNetwork ? AddressFamily.InterNetworkV6 : AddressFamily.InterNetwork;
        try
        {
            foreach (var seed in seeds)
            {
                if (await FindLocalAddressAsync(seed, family).WaitAsync(stop).ConfigureAwait(false) is not { } local)
                    continue;
                await Task.Delay(FallbackDelay, stop).ConfigureAwait(false);
                _fallback = createSystem(local);
                await WaitForSeedAsync(_fallback, stop).ConfigureAwait(false);
                return true;
            }
            return false;
        }
        catch (Exception e) when (e is OperationCanceledException or FirecloudException)
        {
            return false;
        }
    }

    private static async Task<IPAddress?> FindLocalAddressAsync(Member seed, AddressFamily family)
    {
        try
        {
            var addresses = await HostNames.ResolveAsync(seed.Host, family).ConfigureAwait(false);
            return await ClientSystem.FindLocalAddressAsync(addresses, seed.Port).ConfigureAwait(false);
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            return null;
        }
    }

    private Task WaitForSeedAsync(ActorSystem system, CancellationToken stop) =>
        Task.WhenAny(seeds.Select(seed => WaitForNodeAsync(system, seed, stop))).Unwrap();

    private static async Task WaitForNodeAsync(ActorSystem system, Member seed, CancellationToken stop)
    {
        while (await SeedNodes.DiscoverAsync(system, seed).WaitAsync(stop).ConfigureAwait(false) is null)
            await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
    }
}
