// Feeds random and altered datagrams to every parser. No parser may throw an exception or accept such a datagram.
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class FuzzTests(ITestOutputHelper output)
{
    [Fact]
    public void Parsers_reject_random_and_altered_datagrams_without_throwing() => Fuzz(datagrams: 50_000);

    [Fact]
    [Trait("Category", "Soak")]
    public void Parsers_reject_two_million_random_and_altered_datagrams() => Fuzz(datagrams: 2_000_000);

    private void Fuzz(int datagrams)
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        var ring = SealTests.CreateKeyRing(TestSecrets.Members);
        var handshake = new HandshakeSeal(ring);
        using var sender = SealTests.CreateSessionSeal(ring, SealTests.NewAgreement());
        using var receiver = SealTests.CreateSessionSeal(ring, SealTests.NewAgreement().Reverse());
        var guard = new MessageGuard(
            new MessagePermissions(["/user/a"], [739], []),
            new Akka.Actor.Address("akka.udp", "s", "h", 1)
        );
        var valid = Enumerable.Range(0, 8).Select(i => CreateValidDatagram(i % 2 == 0 ? handshake : sender, i)).ToArray();
        var (buffer, accepted) = (new byte[600], 0);
        for (var i = 0; i < datagrams; i++)
        {
            var datagram =
                i % 2 == 0
                    ? CreateRandomDatagram(random, buffer)
                    : CreateAlteredDatagram(random, valid[random.Next(valid.Length)], buffer);
            Hello.TryRead(datagram, out _);
            guard.Check(datagram);
            if (!DatagramHeader.TryParse(datagram, out var header))
                continue;
            ISeal seal = header.Kind == DatagramKind.Data ? receiver : handshake;
            if (DatagramHeader.TryRead(datagram, seal, out _, out _) == DatagramError.None)
                accepted++;
        }
        Assert.Equal(0, accepted);
    }

    private static byte[] CreateValidDatagram(ISeal seal, int number)
    {
        var datagram = new byte[300];
        DatagramHeader.Direct(seal is HandshakeSeal ? DatagramKind.Hello : DatagramKind.Data, 5, number).Write(datagram);
        seal.Seal(datagram);
        return datagram;
    }

    private static Span<byte> CreateRandomDatagram(Random random, byte[] buffer)
    {
        var datagram = buffer.AsSpan(0, random.Next(buffer.Length));
        random.NextBytes(datagram);
        if (datagram.Length > 2 && random.Next(4) > 0)
            (datagram[0], datagram[1]) = (DatagramHeader.Magic, (byte)random.Next(7));
        return datagram;
    }

    private static Span<byte> CreateAlteredDatagram(Random random, byte[] valid, byte[] buffer)
    {
        valid.CopyTo(buffer, 0);
        var length = random.Next(8) == 0 ? random.Next(valid.Length) : valid.Length;
        // The mutation skips the first three bytes, because byte 2, the hops field, is not authenticated.
        var offset = random.Next(3, valid.Length);
        buffer[offset] ^= (byte)random.Next(1, 256);
        return buffer.AsSpan(0, length);
    }
}
