using System.Net.Sockets;
using Firecloud.Testing;

namespace Firecloud.TestSupport.Clusters;

/// <inheritdoc cref="PortAllocator"/>
internal static class FreePorts
{
    public static int[] Tcp(int count) => PortAllocator.Allocate(count, SocketType.Stream);

    public static int[] Udp(int count) => PortAllocator.Allocate(count, SocketType.Dgram);
}
