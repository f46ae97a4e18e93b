using System.Net;
using System.Net.Sockets;
using Aspire.Hosting;

namespace Firecloud.Aspire.Hosting;

/// <summary>
/// Allocates and persists the UDP addresses of the cluster members. The addresses must not change while the members' data exists.
/// </summary>
internal static class MemberAddresses
{
    public static string Allocate(int count)
    {
        var sockets = Enumerable.Range(0, count).Select(_ => new UdpClient(new IPEndPoint(IPAddress.Loopback, 0))).ToList();
        var members = string.Join(',', sockets.Select(socket => socket.Client.LocalEndPoint));
        sockets.ForEach(socket => socket.Dispose());
        return members;
    }

    /// <summary>
    /// Returns the member addresses saved in a data directory. If there are none yet, saves and returns the newly allocated ones.
    /// </summary>
    public static string LoadOrSave(string directory, string allocated)
    {
        var file = Path.Combine(Directory.CreateDirectory(directory).FullName, "members");
        if (!File.Exists(file))
            File.WriteAllText(file, allocated);
        var saved = File.ReadAllText(file).Trim();
        var savedCount = saved.Split(',').Length;
        var count = allocated.Split(',').Length;
        return savedCount == count
            ? saved
            : throw new DistributedApplicationException(
                $"The data directory {directory} belongs to a {savedCount}-node cluster, but 'nodes' is {count}. "
                    + "Use another directory, or delete this one to discard its data."
            );
    }
}
