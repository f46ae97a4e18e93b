// Measures the time to protect (seal) and verify (open) a datagram, with a checksum and with encryption. The timings are printed
// but not asserted, because they are unreliable on a busy machine.
using System.Diagnostics;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class SealCostTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(64)]
    [InlineData(1_024)]
    [InlineData(16_384)]
    public void Datagrams_round_trip_through_checksum_and_encryption(int payload) => Measure(payload, count: 200);

    [Theory]
    [Trait("Category", "Soak")]
    [InlineData(64)]
    [InlineData(1_024)]
    [InlineData(16_384)]
    public void Benchmark_reports_the_time_to_protect_and_verify_one_datagram(int payload) => Measure(payload, count: 20_000);

    private void Measure(int payload, int count)
    {
        var ring = SealTests.CreateKeyRing(TestSecrets.Members);
        using var sender = SealTests.CreateSessionSeal(ring, SealTests.NewAgreement());
        using var receiver = SealTests.CreateSessionSeal(ring, SealTests.NewAgreement().Reverse());
        var timings = Enumerable
            .Range(0, 5)
            .Select(i =>
                (
                    Checksum: MeasureNanoseconds(ChecksumSeal.Instance, ChecksumSeal.Instance, payload, 0, count),
                    Gcm: MeasureNanoseconds(sender, receiver, payload, i * count, count)
                )
            )
            .ToArray();
        output.WriteLine(
            $"{payload} bytes: CRC32C {timings.Min(b => b.Checksum):0} ns, AES-256-GCM {timings.Min(b => b.Gcm):0} ns (sealing and opening)"
        );
        Assert.True(timings.All(b => b.Gcm > 0));
    }

    private static double MeasureNanoseconds(ISeal sender, ISeal receiver, int payload, int first, int count)
    {
        var datagram = new byte[DatagramHeader.Size + payload + sender.Overhead];
        var begin = Stopwatch.GetTimestamp();
        for (var i = first; i < first + count; i++)
        {
            DatagramHeader.Direct(DatagramKind.Data, 1, i).Write(datagram);
            sender.Seal(datagram);
            if (receiver.Open(datagram) != DatagramError.None)
                throw new InvalidOperationException("The receiver failed to open a valid datagram.");
        }
        return Stopwatch.GetElapsedTime(begin).TotalNanoseconds / count;
    }
}
