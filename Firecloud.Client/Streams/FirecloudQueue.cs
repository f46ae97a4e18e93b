using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Client.Streams;
using static Firecloud.Client.Json.JsonValues;

namespace Firecloud.Client;

/// <summary>
/// A durable work queue, as returned by <see cref="IFirecloudClient.GetQueue"/>. A job goes to one worker at a time, until a
/// worker acknowledges it. The queue is a Redis stream with the consumer group <c>workers</c>. All members are thread-safe.
/// </summary>
/// <typeparam name="T">The type of the values.</typeparam>
#pragma warning disable CA1711 // The type is a queue, although not a collection.
public sealed class FirecloudQueue<T>
#pragma warning restore CA1711
{
    private readonly WorkQueue _queue;
    private readonly StreamCodec<T> _codec;

    internal FirecloudQueue(WorkQueue queue, StreamCodec<T> codec)
    {
        _queue = queue;
        _codec = codec;
    }

    /// <summary>Returns a view of this queue whose values are JSON of one type.</summary>
    public FirecloudQueue<TValue> As<TValue>(JsonTypeInfo<TValue> type) => new(_queue, StreamCodec.ForJson(type));

    /// <summary>Returns a view of this queue whose values are JSON of one type. The default is the web options.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public FirecloudQueue<TValue> As<TValue>(JsonSerializerOptions? options = null) => As(GetTypeInfo<TValue>(options));

    /// <summary>Adds a job. Use <see cref="ITransaction.Enqueue"/> to add it together with other writes.</summary>
    /// <param name="value">The value of the job.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The ID of the job.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public async Task<string> EnqueueAsync(T value, CancellationToken cancellationToken = default) =>
        $"{(await CreateAppend(value).RunAsync(_queue.Store, cancellationToken).ConfigureAwait(false)).Id}";

    /// <summary>
    /// Receives one job after another, and waits while there is none, until it is cancelled. Each enumeration is one worker, and
    /// outlasts an outage of the cluster.
    /// </summary>
    /// <param name="cancellationToken">A token that stops the worker.</param>
    /// <exception cref="FirecloudRefusedException">The key is not a stream, or the client may not write it.</exception>
    public IAsyncEnumerable<QueueJob<T>> ConsumeAsync(CancellationToken cancellationToken = default) =>
        _queue.ConsumeAsync(cancellationToken).Select(received => ToJob(received.Job, received.Next));

    /// <summary>Receives the next job without waiting, or returns null if there is none.</summary>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <exception cref="FirecloudRefusedException">No job was received.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">A job may stay invisible until its visibility timeout.</exception>
    public async Task<QueueJob<T>?> TryReceiveAsync(CancellationToken cancellationToken = default) =>
        await _queue.TryReceiveAsync(cancellationToken).ConfigureAwait(false) is { } delivery
            ? ToJob(delivery, next: null)
            : null;

    /// <summary>Returns the number of jobs that have not been acknowledged, including those that workers have received.</summary>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <exception cref="FirecloudRefusedException">The queue could not be read.</exception>
    public Task<long> CountAsync(CancellationToken cancellationToken = default) => _queue.CountAsync(cancellationToken);

    internal StreamAppend CreateAppend(T value) => _queue.CreateAppend(_codec.Encode(value));

    private QueueJob<T> ToJob(Delivery delivery, NextJob? next) =>
        new(_queue, delivery, next, _codec.DecodeLater(delivery.Value));
}

/// <summary>A job that a worker has received from a <see cref="FirecloudQueue{T}"/>.</summary>
/// <typeparam name="T">The type of the value.</typeparam>
public sealed class QueueJob<T>
{
    private readonly WorkQueue _queue;
    private readonly Delivery _delivery;
    private readonly NextJob? _next;
    private readonly Func<T> _value;

    internal QueueJob(WorkQueue queue, Delivery delivery, NextJob? next, Func<T> value)
    {
        _queue = queue;
        _delivery = delivery;
        _next = next;
        _value = value;
    }

    /// <summary>Gets the ID of the job, which is the same in each delivery.</summary>
    public string Id => $"{_delivery.Id}";

    /// <summary>Gets the value.</summary>
    /// <exception cref="JsonException">The value is not valid for the type. The job can still be acknowledged.</exception>
    public T Value => _value();

    /// <summary>Gets the stored bytes of the value, even if they are not valid for the type.</summary>
    public StoreValue RawValue => _delivery.Value;

    /// <summary>Gets the number of times that the job has been delivered, which is 1 in its first delivery.</summary>
    public long DeliveryCount => _delivery.Count;

    /// <summary>Gets the cluster's time at which the job was added.</summary>
    public DateTimeOffset EnqueuedAt => StreamCodec.GetTime(_delivery.Id);

    /// <summary>Removes the job from the queue, even if it has been delivered again. The call is safe to repeat.</summary>
    /// <param name="cancellationToken">A token that cancels the operation until it has started.</param>
    /// <returns>False if the job had already been acknowledged.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public Task<bool> AcknowledgeAsync(CancellationToken cancellationToken = default) =>
        _queue.AcknowledgeAsync(_delivery, _next, cancellationToken);

    /// <summary>Restarts the visibility timeout of the job.</summary>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>False if the job has since been delivered again or acknowledged.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public Task<bool> ExtendAsync(CancellationToken cancellationToken = default) =>
        _queue.ExtendAsync(_delivery, cancellationToken);

    /// <summary>Shortens the visibility timeout of the job, so that it is delivered again after a delay.</summary>
    /// <param name="delay">The delay, from zero to the visibility timeout.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <inheritdoc cref="ExtendAsync" path="/returns|/exception"/>
    public Task<bool> ReleaseAsync(TimeSpan delay = default, CancellationToken cancellationToken = default) =>
        _queue.ReleaseAsync(_delivery, delay, cancellationToken);
}

/// <summary>The options of a queue's workers. All workers of a queue should use the same options.</summary>
public sealed record QueueOptions
{
    /// <summary>
    /// Gets the time after which a job that has not been acknowledged is delivered again. The default is 30 seconds.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is less than 100 ms or more than 366 days.</exception>
    public TimeSpan VisibilityTimeout
    {
        get;
        init
        {
            ArgumentOutOfRangeException.ThrowIfLessThan(value, TimeSpan.FromMilliseconds(100), nameof(VisibilityTimeout));
            ArgumentOutOfRangeException.ThrowIfGreaterThan(value, TimeSpan.FromDays(366), nameof(VisibilityTimeout));
            field = value;
        }
    } = TimeSpan.FromSeconds(30);
}
