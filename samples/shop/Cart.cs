using Akka.Actor;
using Akka.Persistence;
using Akka.Persistence.Journal;

public interface ICartMessage
{
    string CartId { get; }
}

public sealed record AddItem(string CartId, string Item) : ICartMessage;

public sealed record GetCart(string CartId) : ICartMessage;

public sealed record ItemAdded(string Item);

public sealed record CartState(string[] Items);

public sealed class Cart : ReceivePersistentActor
{
    private CartState _state = new([]);

    public Cart(string id)
    {
        PersistenceId = $"cart-{id}";
        Recover<SnapshotOffer>(offer => _state = (CartState)offer.Snapshot);
        Recover<ItemAdded>(Apply);
        Command<GetCart>(_ => Sender.Tell(_state));
        Command<AddItem>(command => Persist(new Tagged(new ItemAdded(command.Item), ["cart"]), stored =>
            {
                Apply((ItemAdded)stored.Payload);
                Sender.Tell(_state);
                if (LastSequenceNr % 100 == 0)
                    SaveSnapshot(_state);
            }));
        Command<SaveSnapshotSuccess>(_ => { });
    }

    public override string PersistenceId { get; }

    private void Apply(ItemAdded added) => _state = new([.. _state.Items, added.Item]);
}
