using Orleans.GrainDirectory;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>A persistent counter with a reminder.</summary>
public interface ICounterGrain : IGrainWithIntegerKey
{
    /// <summary>Increments the counter, and returns the new value after it has been stored.</summary>
    Task<int> IncrementAsync();

    /// <summary>Reads the counter from the storage provider.</summary>
    Task<int> ReadStoredAsync();

    /// <summary>Registers a frequent reminder.</summary>
    Task StartReminderAsync();

    /// <summary>Returns true if the reminder table contains the grain's reminder.</summary>
    Task<bool> HasStoredReminderAsync();

    /// <summary>Returns the number of reminder ticks that the current activation has received.</summary>
    Task<int> GetTicksAsync();
}

/// <summary>The stored state of a <see cref="CounterGrain"/>.</summary>
[GenerateSerializer]
public sealed class CounterState
{
    [Id(0)]
    public int Value { get; set; }
}

/// <summary>A counter that uses Redis for its state, its reminder and its entry in the grain directory.</summary>
[GrainDirectory(Provider)]
public sealed class CounterGrain([PersistentState("counter", CounterGrain.Provider)] IPersistentState<CounterState> state)
    : Grain,
        ICounterGrain,
        IRemindable
{
    internal const string Provider = "redis";
    internal static readonly TimeSpan ReminderPeriod = TimeSpan.FromMilliseconds(200);

    private const string ReminderName = "tick";

    private int _ticks;

    public async Task<int> IncrementAsync()
    {
        state.State.Value++;
        try
        {
            await state.WriteStateAsync();
            return state.State.Value;
        }
        catch
        {
            // The write may have been applied, so the next activation must read the state again.
            DeactivateOnIdle();
            throw;
        }
    }

    public async Task<int> ReadStoredAsync()
    {
        await state.ReadStateAsync();
        return state.State.Value;
    }

    public Task StartReminderAsync() => this.RegisterOrUpdateReminder(ReminderName, ReminderPeriod, ReminderPeriod);

    public async Task<bool> HasStoredReminderAsync() => await this.GetReminder(ReminderName) is not null;

    public Task<int> GetTicksAsync() => Task.FromResult(_ticks);

    public Task ReceiveReminder(string reminderName, TickStatus status)
    {
        _ticks++;
        return Task.CompletedTask;
    }
}
