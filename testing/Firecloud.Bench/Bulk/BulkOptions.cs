using System.CommandLine;
using System.Net.NetworkInformation;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using static Firecloud.Bench.Runner.SuiteCommand;

namespace Firecloud.Bench.Bulk;

/// <summary>The command-line options of the bulk suite.</summary>
internal sealed class BulkOptions(Plan plan)
{
    public const string Current = "current";
    public const string Baseline = "baseline";
    public const string Etcd = "etcd";

    private const int Day = 86_400;

    private static readonly Option<string> StoresOption = CreateStoresOption();
    private static readonly Option<int> BytesOption = CreateNumber("--bytes", "Value size", Workload.DefaultBytes, 1, 1_000_000);
    private static readonly Option<int> LimitOption = CreateNumber("--limit", "Seconds allowed per operation", 3600, 1, Day);
    private static readonly Option<int> BaselineLimitOption = CreateNumber("--baseline-limit", "The same for COMMIT", 60, 1, Day);
    private static readonly Option<int> TtlOption = CreateNumber(
        "--ttl-seconds",
        "Duration of the ttl row; 0 omits it",
        600,
        0,
        Day
    );
    private static readonly Option<bool> SecretOption = new("--secret") { Description = "Encrypt Firecloud's UDP traffic." };

    public static IReadOnlyList<Option> All { get; } =
    [StoresOption, BytesOption, LimitOption, BaselineLimitOption, TtlOption, SecretOption, CreateMtuOption()];

    public int Keys => plan.Keys;

    public int Bytes => Get(BytesOption);

    public bool HasSecret => Get(SecretOption);

    public TimeSpan WarmUp => TimeSpan.FromSeconds(plan.WarmSeconds);

    /// <summary>Gets the duration of a steady-state measurement.</summary>
    public TimeSpan Window => TimeSpan.FromSeconds(plan.Seconds);

    public TimeSpan Limit => TimeSpan.FromSeconds(Get(LimitOption));

    public TimeSpan BaselineLimit => TimeSpan.FromSeconds(Get(BaselineLimitOption));

    public TimeSpan TtlDuration => TimeSpan.FromSeconds(Get(TtlOption));

    public bool Includes(string store) => Get(StoresOption).Split(',').Contains(store);

    private static Option<string> CreateStoresOption()
    {
        string[] valid = [Current, Baseline, Etcd];
        var option = new Option<string>("--stores")
        {
            Description = "Comma-separated stores. The baseline is measured only if COMMIT is specified.",
            DefaultValueFactory = _ => string.Join(',', valid),
        };
        option.Validators.Add(result =>
        {
            foreach (var unknown in result.GetValueOrDefault<string>().Split(',').Except(valid))
                result.AddError($"--stores: unknown store '{unknown}'. Valid stores: {string.Join(", ", valid)}.");
        });
        return option;
    }

    // scripts/bench.sh applies this option, because the whole process must start in a network namespace with that MTU.
    private static Option<int> CreateMtuOption()
    {
        var option = new Option<int>("--mtu") { Description = "Run in a network namespace with this MTU." };
        option.Validators.Add(result =>
        {
            var loopback = NetworkInterface.GetAllNetworkInterfaces().First(network => network.Name == "lo");
            var (actual, requested) = (loopback.GetIPProperties().GetIPv4Properties().Mtu, result.GetValueOrDefault<int>());
            if (actual != requested)
                result.AddError($"The loopback MTU is {actual}. Run 'scripts/bench.sh bulk --mtu {requested}' to change it.");
        });
        return option;
    }

    private T Get<T>(Option<T> option) => plan.Arguments!.GetValue(option)!;
}
