using Firecloud.Bench.Stores;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;

namespace Firecloud.Bench.Fairness;

/// <summary>The attacks of a .NET client that bypasses the library.</summary>
internal static class FrameAttacks
{
    /// <summary>The settings that give a client secret to the reader and to the writer.</summary>
    public static readonly string Settings = $$"""
        firecloud.security.secrets = ["{{TestSecrets.Members}}"]
        firecloud.security.client-secrets = [
          { name = {{User.Reader.Name}}, secret = "{{ReaderSecret}}" }, { name = {{User.Writer.Name}}, secret = "{{WriterSecret}}" }
        ]
        """;

    private const string ReaderSecret = TestSecrets.Old;
    private const string WriterSecret = TestSecrets.New;

    /// <summary>Sends the costliest frames of every kind, at a size that every client may send.</summary>
    public static Task SendCostlyFramesAsync(Attacker attacker) =>
        SendAsync(attacker, ReaderSecret, ForgedFrames.CreateAll(2 << 20));

    /// <summary>Sends the costliest requests at the size of the largest commit, and at the transport's limit.</summary>
    public static Task SendLargeFramesAsync(Attacker attacker) =>
        SendAsync(
            attacker,
            WriterSecret,
            [
                .. ForgedFrames.Create(MessageKind.Requests, 49 << 20).Take(3),
                .. ForgedFrames.Create(MessageKind.Requests, 16 << 20),
            ]
        );

    public static Task RequestStatusesAsync(Attacker attacker) =>
        SendAsync(attacker, ReaderSecret, [("status", Codec.AnyCluster.Encode(new StatusRequest()))], copies: 10_000);

    private static Task SendAsync(
        Attacker attacker,
        string secret,
        IEnumerable<(string Name, byte[] Frame)> source,
        int copies = 1
    )
    {
        var frames = source.ToArray();
        var clients = Enumerable.Range(0, 4).Select(_ => attacker.CreateForgingClient(secret)).ToArray();
        return attacker.RepeatAsync(clients.Length, async worker =>
        {
            await using var client = clients[worker];
            for (var next = worker * frames.Length / clients.Length; ; next++)
            {
                await client.SendAsync(frames[next % frames.Length].Frame, copies, attacker.Stop);
                attacker.Outcomes.Add("sent");
            }
        });
    }
}
